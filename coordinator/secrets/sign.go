package secrets

import (
	"context"
	"crypto"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Signature is an RSASSA-PKCS1-v1_5 signature over a SHA-256 digest, with the key that verifies it.
type Signature struct {
	Value     []byte
	KeyID     string // as in the key set at JWKSPath
	PublicKey []byte // in PEM
}

// Sign signs a message with the key that is current at the given time. That key also signs ID
// tokens, so the message must have a form that no JWT has, such as DSSE's.
func (i *Issuer) Sign(ctx context.Context, message []byte, at ci.ClusterTime) (Signature, error) {
	jwk, err := i.signingKey(ctx, at)
	if err != nil {
		return Signature{}, err
	}
	key, digest := jwk.Key.(*rsa.PrivateKey), sha256.Sum256(message)
	value, err := rsa.SignPKCS1v15(nil, key, crypto.SHA256, digest[:])
	if err != nil {
		return Signature{}, err
	}
	public, err := x509.MarshalPKIXPublicKey(&key.PublicKey)
	return Signature{value, jwk.KeyID, pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: public})}, err
}
