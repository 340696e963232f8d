package pki

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	authorityFile = "ca.pem"
	authorityTTL  = 10 * 365 * 24 * time.Hour
	// backdate lets hosts whose clocks differ a little accept a fresh certificate.
	backdate = 5 * time.Minute
)

// Authority is the cluster's certificate authority. Its cluster id is made
// together with its first key and is the one source of that id. The key may be
// replaced while it is used; see Become.
type Authority struct {
	cluster string
	now     atomic.Pointer[signer]
}

// signer is what an authority signs with, and whom its nodes trust.
type signer struct {
	cert  *x509.Certificate
	key   *ecdsa.PrivateKey
	cross []byte // PEM: the same key, vouched for by the authority before; nil for none
	roots []byte // PEM: cert, and who else is trusted
}

func authorityOf(cluster string, s signer) *Authority {
	a := &Authority{cluster: cluster}
	a.now.Store(&s)
	return a
}

// OpenAuthority loads the authority kept in dir, and makes one at first start.
// Key and certificate are one file, so that a crash never leaves half of a pair.
func OpenAuthority(dir string) (*Authority, error) {
	path := filepath.Join(dir, authorityFile)
	a, err := loadAuthority(path)
	if errors.Is(err, fs.ErrNotExist) {
		return createAuthority(path)
	}
	return a, err
}

// Cluster returns the id of the cluster that the authority speaks for.
func (a *Authority) Cluster() string { return a.cluster }

// CertPEM returns what nodes trust: the authority's certificate, and while one
// replaces another, that one's after it.
func (a *Authority) CertPEM() []byte { return a.now.Load().roots }

func loadAuthority(path string) (*Authority, error) {
	data, err := ReadPrivate(path)
	if err != nil {
		return nil, fmt.Errorf("cannot load the certificate authority: %w", err)
	}
	a, err := parseAuthority(data)
	if err != nil {
		return nil, ci.Errorf(ci.Internal, "cannot load the certificate authority %s: %w", path, err)
	}
	return a, nil
}

// parseAuthority reads an authority out of PEM blocks; others may stand beside.
func parseAuthority(data []byte) (*Authority, error) {
	certs, key, err := decode(data)
	if err != nil {
		return nil, err
	}
	s := signer{cert: certs[0], key: key}
	for _, c := range certs {
		switch {
		case !c.IsCA || len(c.URIs) != 1 || c.URIs[0].Host != certs[0].URIs[0].Host:
			return nil, errors.New("it does not hold a certificate authority of slipway")
		case c.CheckSignatureFrom(c) == nil:
			s.roots = append(s.roots, encodeCert(c.Raw)...)
		default:
			s.cross = encodeCert(c.Raw)
		}
	}
	return authorityOf(certs[0].URIs[0].Host, s), nil
}

// encode returns the authority as parseAuthority reads it.
func (a *Authority) encode() ([]byte, error) {
	s := a.now.Load()
	key, err := encodeKey(s.key, nil)
	return slices.Concat(key, s.roots, s.cross), err
}

func createAuthority(path string) (*Authority, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return nil, fmt.Errorf("cannot create the directory of the certificate authority: %w", err)
	}
	a, err := newAuthority()
	if err != nil {
		return nil, err
	}
	data, err := a.encode()
	if err != nil {
		return nil, err
	}
	if err := WritePrivate(path, data); err != nil {
		return nil, fmt.Errorf("cannot save the certificate authority: %w", err)
	}
	return a, nil
}

// newAuthority makes the authority of a new cluster, in memory.
func newAuthority() (*Authority, error) {
	cluster := id.New()
	key, cert, err := newAuthorityKey(cluster)
	if err != nil {
		return nil, err
	}
	return authorityOf(cluster, signer{cert: cert, key: key, roots: encodeCert(cert.Raw)}), nil
}

func newAuthorityKey(cluster string) (*ecdsa.PrivateKey, *x509.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, fmt.Errorf("cannot create the key of the certificate authority: %w", err)
	}
	tmpl := authorityTemplate(cluster)
	cert, err := sign(tmpl, tmpl, key, key)
	if err != nil {
		return nil, nil, fmt.Errorf("cannot sign the certificate authority: %w", err)
	}
	return key, cert, nil
}

func authorityTemplate(cluster string) *x509.Certificate {
	now := time.Now()
	return &x509.Certificate{
		SerialNumber:          serial(),
		Subject:               pkix.Name{Organization: []string{"slipway"}, CommonName: "slipway cluster " + cluster},
		URIs:                  []*url.URL{{Scheme: uriScheme, Host: cluster}},
		NotBefore:             time.Unix(0, 0), // nodes keep it for years, even if the clock is ahead now
		NotAfter:              now.Add(authorityTTL),
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		BasicConstraintsValid: true,
		IsCA:                  true,
		MaxPathLen:            1, // its successor
	}
}

// Derive returns 32 bytes that everyone who holds the authority's key gets for
// the label, and nobody else can.
func (a *Authority) Derive(label string) ([]byte, error) {
	key, err := x509.MarshalPKCS8PrivateKey(a.now.Load().key)
	if err != nil {
		return nil, fmt.Errorf("cannot derive from the CA key: %w", err)
	}
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte("slipway " + label))
	return mac.Sum(nil), nil
}

// Issue makes a certificate for one node. Hosts are the DNS names and IP
// addresses under which tools that know nothing of slipway may reach it; nodes
// themselves need none. Ttl is cut to the authority's own life.
func (a *Authority) Issue(role Role, nodeID string, hosts []string, ttl time.Duration) (Bundle, error) {
	by := a.now.Load()
	tmpl, err := a.template(by, role, nodeID, ttl)
	if err != nil {
		return Bundle{}, err
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return Bundle{}, fmt.Errorf("cannot create a key for %s %s: %w", role, nodeID, err)
	}
	for _, h := range hosts {
		if ip := net.ParseIP(h); ip != nil {
			tmpl.IPAddresses = append(tmpl.IPAddresses, ip)
		} else {
			tmpl.DNSNames = append(tmpl.DNSNames, h)
		}
	}
	cert, err := sign(tmpl, by.cert, key, by.key)
	if err != nil {
		return Bundle{}, fmt.Errorf("cannot sign a certificate for %s %s: %w", role, nodeID, err)
	}
	data, err := encode(cert.Raw, key)
	if err != nil {
		return Bundle{}, err
	}
	return Bundle{Pair: append(data, by.cross...), Roots: by.roots}, nil
}

func sign(tmpl, parent *x509.Certificate, key, parentKey *ecdsa.PrivateKey) (*x509.Certificate, error) {
	der, err := x509.CreateCertificate(rand.Reader, tmpl, parent, &key.PublicKey, parentKey)
	if err != nil {
		return nil, err
	}
	return x509.ParseCertificate(der)
}

func serial() *big.Int {
	b := make([]byte, 16)
	_, _ = rand.Read(b) // never fails: crypto/rand ends the process instead
	b[0] &= 0x7f
	return new(big.Int).SetBytes(b)
}
