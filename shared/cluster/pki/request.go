package pki

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"encoding/pem"
	"fmt"
	"net/url"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Request is a new key that waits for its certificate. The key never leaves the
// node that made it.
type Request struct {
	key *ecdsa.PrivateKey
	csr []byte
}

// NewRequest makes a key.
func NewRequest() (*Request, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("cannot create the key of this node: %w", err)
	}
	return requestFor(key)
}

func requestFor(key *ecdsa.PrivateKey) (*Request, error) {
	tmpl := &x509.CertificateRequest{Subject: pkix.Name{Organization: []string{"slipway"}}}
	csr, err := x509.CreateCertificateRequest(rand.Reader, tmpl, key)
	if err != nil {
		return nil, fmt.Errorf("cannot create a certificate request: %w", err)
	}
	return &Request{key: key, csr: csr}, nil
}

// CSR returns the request in DER, for Authority.Sign.
func (r *Request) CSR() []byte { return r.csr }

// Save keeps the key in a file of mode 0600, so that a join that was cut short
// goes on with the same key after a restart; see LoadRequest.
func (r *Request) Save(path string) error {
	der, err := x509.MarshalPKCS8PrivateKey(r.key)
	if err != nil {
		return fmt.Errorf("cannot encode the key of this node: %w", err)
	}
	if err := WritePrivate(path, pem.EncodeToMemory(&pem.Block{Type: blockKey, Bytes: der})); err != nil {
		return fmt.Errorf("cannot save the key of this node: %w", err)
	}
	return nil
}

// LoadRequest reads what Save wrote.
func LoadRequest(path string) (*Request, error) {
	data, err := ReadPrivate(path)
	if err != nil {
		return nil, fmt.Errorf("cannot load the key of this node: %w", err)
	}
	block, _ := pem.Decode(data)
	if block == nil || block.Type != blockKey {
		return nil, ci.Errorf(ci.Internal, "%s holds no private key: remove it, and join again", path)
	}
	parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, ci.Errorf(ci.Internal, "cannot read the private key in %s: %w", path, err)
	}
	key, ok := parsed.(*ecdsa.PrivateKey)
	if !ok {
		return nil, ci.Errorf(ci.Internal, "%s holds a private key that is not ECDSA", path)
	}
	return requestFor(key)
}

// Bundle joins the key and the certificate that Sign made for it. It refuses a
// certificate for another key, and one that the roots do not vouch for.
func (r *Request) Bundle(certPEM, roots []byte) (Bundle, error) {
	pair, err := encodeKey(r.key, certPEM)
	if err != nil {
		return Bundle{}, err
	}
	certs, _, err := decode(pair)
	if err != nil {
		return Bundle{}, ci.Errorf(ci.Invalid, "cannot use the issued certificate: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(roots) {
		return Bundle{}, ci.Errorf(ci.Invalid, "cannot use the received certificate: it has no CA certificate")
	}
	if _, err := certs[0].Verify(x509.VerifyOptions{Roots: pool, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}); err != nil {
		return Bundle{}, ci.Errorf(ci.Invalid, "cannot use the issued certificate: %w", err)
	}
	return Bundle{Pair: pair, Roots: roots}, nil
}

// KeyHash returns the hex sha256 of the request's public key: the name of a key
// where keys are compared.
func KeyHash(csr []byte) (string, error) {
	req, err := checkRequest(csr)
	if err != nil {
		return "", err
	}
	sum := sha256.Sum256(req.RawSubjectPublicKeyInfo)
	return hex.EncodeToString(sum[:]), nil
}

// checkRequest makes sure that who asks has the key. Nothing else of a request
// counts: names and roles in it are only wishes.
func checkRequest(csr []byte) (*x509.CertificateRequest, error) {
	req, err := x509.ParseCertificateRequest(csr)
	if err != nil {
		return nil, ci.FieldErrorf(ci.Invalid, "csr", "cannot read the request for a certificate: %w", err)
	}
	if err := req.CheckSignature(); err != nil {
		return nil, ci.FieldErrorf(ci.Invalid, "csr", "the request for a certificate is not signed by its own key: %w", err)
	}
	if key, ok := req.PublicKey.(*ecdsa.PublicKey); !ok || key.Curve != elliptic.P256() {
		return nil, ci.FieldErrorf(ci.Invalid, "csr", "the certificate request has a key that is not ECDSA P-256")
	}
	return req, nil
}

// Sign makes a certificate, in PEM, for the key of a request. Role and node id
// are the caller's to know; what the request says of them is not read.
func (a *Authority) Sign(csr []byte, role Role, nodeID string, ttl time.Duration) ([]byte, error) {
	req, err := checkRequest(csr)
	if err != nil {
		return nil, err
	}
	by := a.now.Load()
	tmpl, err := a.template(by, role, nodeID, ttl)
	if err != nil {
		return nil, err
	}
	der, err := x509.CreateCertificate(rand.Reader, tmpl, by.cert, req.PublicKey, by.key)
	if err != nil {
		return nil, fmt.Errorf("cannot sign a certificate for %s %s: %w", role, nodeID, err)
	}
	return append(encodeCert(der), by.cross...), nil
}

// NotAfter returns when a certificate in PEM ends.
func NotAfter(certPEM []byte) (time.Time, error) {
	ders := ders(certPEM)
	if len(ders) == 0 {
		return time.Time{}, ci.Errorf(ci.Invalid, "this is not a certificate")
	}
	cert, err := x509.ParseCertificate(ders[0])
	if err != nil {
		return time.Time{}, ci.Errorf(ci.Invalid, "cannot read a certificate: %w", err)
	}
	return cert.NotAfter, nil
}

// template is what every certificate of a node has; the key comes from elsewhere.
func (a *Authority) template(by *signer, role Role, nodeID string, ttl time.Duration) (*x509.Certificate, error) {
	who := Identity{Cluster: a.cluster, Role: role, NodeID: nodeID}
	if err := who.check(); err != nil {
		return nil, ci.Errorf(ci.Invalid, "cannot issue a certificate: %w", err)
	}
	if ttl <= 0 {
		return nil, ci.Errorf(ci.Invalid, "cannot issue a certificate for %s: its lifetime of %s has expired", who, ttl)
	}
	now := time.Now()
	return &x509.Certificate{
		SerialNumber: serial(),
		Subject:      pkix.Name{Organization: []string{"slipway"}, CommonName: string(role) + " " + nodeID},
		URIs:         []*url.URL{who.uri()},
		DNSNames:     []string{serverName(a.cluster, role)},
		NotBefore:    now.Add(-backdate),
		NotAfter:     now.Add(min(ttl, by.cert.NotAfter.Sub(now))),
		KeyUsage:     x509.KeyUsageDigitalSignature,
		ExtKeyUsage:  []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth},
	}, nil
}
