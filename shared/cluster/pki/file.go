package pki

import (
	"crypto/ecdsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"

	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	blockCert = "CERTIFICATE"
	blockKey  = "PRIVATE KEY"
)

// Bundle is what a node needs: its pair, to show, and the roots, to trust.
type Bundle struct {
	Pair  []byte // PEM of the private key and the certificate
	Roots []byte // PEM of the authorities
}

// Identity returns whom the bundle's certificate names.
func (b Bundle) Identity() (Identity, error) {
	certs, _, err := decode(b.Pair)
	if err != nil {
		return Identity{}, ci.Errorf(ci.Invalid, "cannot use the node's certificate: %w", err)
	}
	return certIdentity(certs[0])
}

// ReadPrivate reads a file that holds a key and refuses one that others can read.
func ReadPrivate(path string) ([]byte, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if mode := info.Mode().Perm(); mode&0o077 != 0 {
		return nil, ci.Errorf(ci.Internal, "%s holds a private key but has mode %04o: run chmod 600 on it", path, mode)
	}
	return os.ReadFile(path)
}

// WriteCert writes the certificates of the authority, without a key, for all to read.
// Whoever reads the file meanwhile finds the old ones or the new ones.
func (a *Authority) WriteCert(path string) error {
	return atomicfile.Write(path, a.CertPEM(), 0o644)
}

// WritePrivate replaces a file that holds secrets in one step: mode 0600, and
// after a crash it has the old or the new content. Its directory must exist.
func WritePrivate(path string, data []byte) error { return atomicfile.Write(path, data, 0o600) }

func encodeCert(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: blockCert, Bytes: der})
}

func encode(cert []byte, key *ecdsa.PrivateKey) ([]byte, error) {
	return encodeKey(key, encodeCert(cert))
}

func encodeKey(key *ecdsa.PrivateKey, certPEM []byte) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, fmt.Errorf("cannot encode a private key: %w", err)
	}
	return append(pem.EncodeToMemory(&pem.Block{Type: blockKey, Bytes: der}), certPEM...), nil
}

// decode reads certificates and at most one key, and checks that key and first
// certificate belong together.
func decode(data []byte) (certs []*x509.Certificate, key *ecdsa.PrivateKey, err error) {
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		switch block.Type {
		case blockCert:
			cert, err := x509.ParseCertificate(block.Bytes)
			if err != nil {
				return nil, nil, fmt.Errorf("cannot read a certificate: %w", err)
			}
			certs = append(certs, cert)
		case blockKey:
			parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
			if err != nil {
				return nil, nil, fmt.Errorf("cannot read the private key: %w", err)
			}
			k, ok := parsed.(*ecdsa.PrivateKey)
			if !ok || key != nil {
				return nil, nil, errors.New("want exactly one private key, of the ECDSA kind")
			}
			key = k
		}
	}
	if len(certs) == 0 || key == nil {
		return nil, nil, errors.New("certificate or private key is missing")
	}
	if !key.PublicKey.Equal(certs[0].PublicKey) {
		return nil, nil, errors.New("certificate and private key do not match")
	}
	return certs, key, nil
}
