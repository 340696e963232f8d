package certificates

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	maxPEM     = 32 << 10
	maxChain   = 10
	minRSABits = 2048
	// clockSkew is how far in the future a certificate may start.
	clockSkew = 5 * time.Minute

	chainField, keyField = "certificate_pem", "key_pem"
)

// Upload is a certificate that has passed all checks, with its key.
type Upload struct {
	pair state.KeyPair
	key  []byte // PEM
	// Warnings are reasons for which clients may refuse the certificate.
	Warnings []string
}

// Parse checks a chain and its private key. Without keyPEM, the key is taken from chainPEM.
func Parse(chainPEM, keyPEM string, now time.Time) (*Upload, error) {
	if len(chainPEM) > maxPEM || len(keyPEM) > maxPEM {
		return nil, ci.FieldErrorf(ci.Invalid, chainField, "a certificate chain or key is limited to %d KiB", maxPEM>>10)
	}
	chain, err := parseChain(chainPEM)
	if err != nil {
		return nil, err
	}
	if keyPEM == "" {
		keyPEM = chainPEM
	}
	key, err := parseKey(keyPEM)
	if err != nil {
		return nil, err
	}
	if err := checkChain(chain, key); err != nil {
		return nil, err
	}
	if err := checkLeaf(chain[0], now); err != nil {
		return nil, err
	}
	u := &Upload{pair: describe(chain), Warnings: chainWarnings(chain, now)}
	u.key, err = encodeKey(key)
	return u, err
}

// Name returns the first DNS name, which identifies the certificate.
func (u *Upload) Name() string { return u.pair.Names[0] }

// Seal returns the certificate as the state stores it under an ID.
func (u *Upload) Seal(ctx context.Context, vault Vault, id state.CertificateID) (pair state.KeyPair, err error) {
	pair = u.pair
	pair.Key, err = vault.Seal(ctx, id.Tenant, id.Purpose(), u.key)
	return pair, err
}

// blocks returns the PEM blocks of a text. It accepts the byte order mark of Windows editors, and the
// missing line break that `cat cert.pem chain.pem` can leave.
func blocks(text string) (all []*pem.Block) {
	text = strings.ReplaceAll(strings.ReplaceAll(text, "\ufeff", ""), "----------BEGIN", "-----\n-----BEGIN")
	for block, rest := pem.Decode([]byte(text)); block != nil; block, rest = pem.Decode(rest) {
		all = append(all, block)
	}
	return all
}

func parseChain(text string) (chain []*x509.Certificate, err error) {
	all := blocks(text)
	for _, block := range all {
		if block.Type != "CERTIFICATE" {
			continue
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, ci.FieldErrorf(ci.Invalid, chainField, "cannot read certificate %d of the chain: %s", len(chain)+1, err)
		}
		chain = append(chain, cert)
	}
	switch {
	case len(chain) != strings.Count(text, "-----BEGIN CERTIFICATE-----"):
		return nil, ci.FieldErrorf(ci.Invalid, chainField, "a certificate in the chain is cut off or is not valid PEM")
	case len(chain) > maxChain:
		return nil, ci.FieldErrorf(ci.Invalid, chainField, "the chain has %d certificates, and the limit is %d", len(chain), maxChain)
	case len(chain) > 0:
		return chain, nil
	case len(all) > 0:
		return nil, ci.FieldErrorf(ci.Invalid, chainField, "the certificate file has a %q, but no CERTIFICATE", ci.Cut(all[0].Type, 50))
	}
	return nil, ci.FieldErrorf(ci.Invalid, chainField, "the certificate is not in PEM format; convert a DER or PKCS #12 file with openssl")
}

func parseKey(text string) (crypto.Signer, error) {
	all := blocks(text)
	i := slices.IndexFunc(all, func(b *pem.Block) bool { return strings.HasSuffix(b.Type, "PRIVATE KEY") })
	if i < 0 {
		return nil, ci.FieldErrorf(ci.Invalid, keyField, "the private key is missing or is not in PEM format")
	}
	block := all[i]
	if strings.Contains(block.Type+block.Headers["Proc-Type"], "ENCRYPTED") {
		return nil, ci.FieldErrorf(ci.Invalid, keyField, "the private key is encrypted; remove its passphrase with `openssl pkey -in FILE`")
	}
	key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		key, err = x509.ParsePKCS1PrivateKey(block.Bytes)
	}
	if err != nil {
		key, err = x509.ParseECPrivateKey(block.Bytes)
	}
	signer, ok := key.(crypto.Signer)
	if err != nil || !ok {
		return nil, ci.FieldErrorf(ci.Invalid, keyField, "cannot read the private key: it must be an RSA, ECDSA or Ed25519 key")
	}
	return signer, nil
}

// checkChain requires the key's certificate first, and each further one to have signed an earlier one.
// That admits cross-signed intermediates.
func checkChain(chain []*x509.Certificate, key crypto.Signer) error {
	public, _ := key.Public().(interface{ Equal(crypto.PublicKey) bool })
	switch i := slices.IndexFunc(chain, func(c *x509.Certificate) bool { return public != nil && public.Equal(c.PublicKey) }); {
	case i < 0:
		return ci.FieldErrorf(ci.Invalid, keyField, "the private key does not match the certificate %s", subject(chain[0]))
	case i > 0:
		return ci.FieldErrorf(ci.Invalid, chainField,
			"the chain is in the wrong order: the server's certificate must be first, but it is number %d", i+1)
	}
	for i := 1; i < len(chain); i++ {
		if !slices.ContainsFunc(chain[:i], func(c *x509.Certificate) bool { return signs(chain[i], c) }) {
			return ci.FieldErrorf(ci.Invalid, chainField, "the chain is in the wrong order or has an unrelated certificate: "+
				"number %d, %s, has not signed one before it", i+1, subject(chain[i]))
		}
	}
	return nil
}

func signs(parent, child *x509.Certificate) bool {
	return parent.CheckSignature(child.SignatureAlgorithm, child.RawTBSCertificate, child.Signature) == nil
}

func checkLeaf(leaf *x509.Certificate, now time.Time) error {
	refuse := func(format string, args ...any) error { return ci.FieldErrorf(ci.Invalid, chainField, format, args...) }
	serves := func(u x509.ExtKeyUsage) bool { return u == x509.ExtKeyUsageServerAuth || u == x509.ExtKeyUsageAny }
	switch {
	case len(leaf.DNSNames) == 0:
		return refuse("the certificate has no DNS name in its subject alternative names; clients ignore the common name")
	case slices.ContainsFunc(leaf.DNSNames, func(name string) bool { return name == "" || strings.ContainsFunc(name, notInName) }):
		return refuse("the certificate has an invalid DNS name")
	case now.After(leaf.NotAfter):
		return refuse("the certificate expired on %s", leaf.NotAfter.UTC().Format(time.DateOnly))
	case leaf.NotBefore.After(now.Add(clockSkew)):
		return refuse("the certificate is not valid before %s", leaf.NotBefore.UTC().Format(time.RFC3339))
	case len(leaf.ExtKeyUsage) > 0 && !slices.ContainsFunc(leaf.ExtKeyUsage, serves):
		return refuse("the certificate is not for TLS servers: its extended key usage lacks serverAuth")
	}
	switch key := leaf.PublicKey.(type) {
	case *rsa.PublicKey:
		if key.N.BitLen() < minRSABits {
			return refuse("the RSA key has %d bits, and the minimum is %d", key.N.BitLen(), minRSABits)
		}
	case *ecdsa.PublicKey:
		if key.Curve == elliptic.P224() {
			return refuse("TLS does not support the curve P-224")
		}
	case ed25519.PublicKey:
	default:
		return refuse("TLS does not support the certificate's type of key")
	}
	return nil
}

func notInName(r rune) bool { return r <= ' ' || r > '~' }

func chainWarnings(chain []*x509.Certificate, now time.Time) (warnings []string) {
	if leaf := chain[0]; len(chain) == 1 && signs(leaf, leaf) {
		warnings = append(warnings, "the certificate is self-signed, so only clients that have a copy will trust it")
	} else if len(chain) == 1 {
		warnings = append(warnings, "the chain has no intermediate certificate; unless a root has signed it, upload the full chain")
	}
	for _, c := range chain[1:] {
		if now.After(c.NotAfter) {
			warnings = append(warnings, fmt.Sprintf("the intermediate %s expired on %s", subject(c), c.NotAfter.UTC().Format(time.DateOnly)))
		}
	}
	return warnings
}

func subject(c *x509.Certificate) string {
	if len(c.DNSNames) > 0 {
		return fmt.Sprintf("%q", ci.Cut(c.DNSNames[0], 300))
	}
	return fmt.Sprintf("%q", ci.Cut(c.Subject.String(), 300))
}

// describe encodes the chain again, because the file that it came from may also have the key.
func describe(chain []*x509.Certificate) state.KeyPair {
	leaf := chain[0]
	pair := state.KeyPair{Issuer: ci.Cut(leaf.Issuer.String(), 200), NotBefore: leaf.NotBefore.UTC(), NotAfter: leaf.NotAfter.UTC()}
	for _, name := range leaf.DNSNames {
		pair.Names = append(pair.Names, strings.ToLower(name))
	}
	for _, c := range chain {
		pair.Chain += string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw}))
	}
	sum := sha256.Sum256([]byte(pair.Chain))
	pair.Fingerprint = hex.EncodeToString(sum[:])
	return pair
}

func newKey() (key crypto.Signer, encoded []byte, err error) {
	if key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader); err != nil {
		return nil, nil, err
	}
	encoded, err = encodeKey(key)
	return key, encoded, err
}

func encodeKey(key crypto.Signer) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, ci.FieldErrorf(ci.Invalid, keyField, "cannot encode the private key: %s", err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), nil
}
