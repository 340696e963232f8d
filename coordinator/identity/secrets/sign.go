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

// Identity returns the URL under which the issuer's keys are published.
func (i *Issuer) Identity() string { return i.URL() }

// Sign returns the RSASSA-PKCS1-v1_5 signature of a message's SHA-256, by the key that is current
// at the given time, with that key's ID and public key in PEM. The key also signs ID tokens, so
// the message must have a form that no JWT has, such as DSSE's.
func (i *Issuer) Sign(ctx context.Context, message []byte, at ci.ClusterTime) (signature []byte, keyID, publicKey string, err error) {
	jwk, err := i.signingKey(ctx, at)
	if err != nil {
		return nil, "", "", err
	}
	key, digest := jwk.Key.(*rsa.PrivateKey), sha256.Sum256(message)
	if signature, err = rsa.SignPKCS1v15(nil, key, crypto.SHA256, digest[:]); err != nil {
		return nil, "", "", err
	}
	der, err := x509.MarshalPKIXPublicKey(&key.PublicKey)
	return signature, jwk.KeyID, string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})), err
}
