// Package auditkey manages the key that signs audit checkpoints.
//
// The key is random and encrypted like a secret. A new cluster creates it on first use, so that
// an empty cluster has no key file when a backup is restored into it. A cluster that a release
// created signs with a key derived from its seed until the first rotation.
package auditkey

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/identity/auditlog"
)

const purpose = "the audit signing key"

// Vault encrypts and decrypts the private key.
type Vault interface {
	Seal(ctx context.Context, tenant ci.TenantID, purpose string, plaintext []byte) (ci.Sealed, error)
	Open(ctx context.Context, tenant ci.TenantID, purpose string, s ci.Sealed) ([]byte, error)
}

func derivedSigner(v *state.View) auditlog.Signer {
	return auditlog.NewSigner(v.Cluster().ID, v.Cluster().Seed)
}

// PublicKey returns the current public key, or "" if the cluster has none yet.
func PublicKey(v *state.View) string {
	switch key, derived := state.AuditSigningKeyOf(v); {
	case derived:
		return derivedSigner(v).PublicKey()
	case key != nil:
		return key.PublicKey
	}
	return ""
}

// New returns the op that sets a new random key. It does not need the current private key.
func New(ctx context.Context, v *state.View, vault Vault) (*state.SetAuditSigningKey, error) {
	if vault == nil {
		return nil, ci.Errorf(ci.Unsupported, "cannot create %s: this server stores no secrets", purpose)
	}
	var seed [ed25519.SeedSize]byte
	_, _ = rand.Read(seed[:]) // never fails
	sealed, err := vault.Seal(ctx, "", purpose, seed[:])
	if err != nil {
		return nil, err
	}
	op := &state.SetAuditSigningKey{PublicKey: auditlog.SignerWithKey(v.Cluster().ID, seed).PublicKey(), Private: sealed}
	if _, derived := state.AuditSigningKeyOf(v); derived {
		op.Derived = PublicKey(v)
	}
	return op, nil
}

// Signer returns the signer with the current key.
func Signer(ctx context.Context, v *state.View, vault Vault) (auditlog.Signer, error) {
	key, derived := state.AuditSigningKeyOf(v)
	if derived {
		return derivedSigner(v), nil
	}
	if key == nil || vault == nil {
		return auditlog.Signer{}, ci.Errorf(ci.Unavailable, "this coordinator does not have %s yet", purpose)
	}
	seed, err := vault.Open(ctx, "", purpose, key.Private)
	if err == nil && len(seed) != ed25519.SeedSize {
		err = ci.Errorf(ci.Internal, "%s has %d bytes", purpose, len(seed))
	}
	if err != nil {
		// Not Unavailable: a client's retries cannot bring a key file back.
		return auditlog.Signer{}, ci.Errorf(ci.Conflict, "%w; if the key file is lost, replace the signing key with `slipway audit rotate-key`", err)
	}
	return auditlog.SignerWithKey(v.Cluster().ID, [ed25519.SeedSize]byte(seed)), nil
}

// Retired reports whether a key that is no longer in use signed the checkpoint.
func Retired(v *state.View, c *auditlog.Checkpoint) bool {
	key, derived := state.AuditSigningKeyOf(v)
	if derived || key != nil && c.SignedBy(key.PublicKey) {
		return false
	}
	if key != nil {
		for _, public := range key.Retired {
			if c.SignedBy(public) {
				return true
			}
		}
	}
	return c.SignedBy(derivedSigner(v).PublicKey())
}

// Warnings says why a rotation is due, if it is.
func Warnings(v *state.View) []string {
	const remedy = ": run `slipway audit rotate-key`, and give the new public key to those who verify exports"
	switch key, derived := state.AuditSigningKeyOf(v); {
	case derived:
		return []string{"the audit signing key can be derived from any snapshot" + remedy}
	case key != nil && key.Restored:
		return []string{"the audit signing key was restored from a snapshot, and may have been retired after it" + remedy}
	}
	return nil
}
