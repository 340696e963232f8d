// Package reseal keeps the stored ciphertext of a value that is set again. Encryption is randomized, so a
// setting would otherwise never equal the stored one.
package reseal

import (
	"context"
	"crypto/subtle"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Opener decrypts values.
type Opener interface {
	Open(ctx context.Context, tenant ci.TenantID, purpose string, s ci.Sealed) ([]byte, error)
}

// Keep replaces *fresh by *old if both hold the same value, and reports whether it did. Either may be nil. A value
// that cannot be decrypted differs, so that setting it again repairs it.
//
// The result reveals whether a guess was right. Call it only for a caller who may replace the value.
func Keep(ctx context.Context, vault Opener, tenant ci.TenantID, purpose string, old, fresh *ci.Sealed) bool {
	if old == nil || fresh == nil {
		return false
	}
	before, err := vault.Open(ctx, tenant, purpose, *old)
	if err != nil {
		return false
	}
	after, err := vault.Open(ctx, tenant, purpose, *fresh)
	if err != nil || subtle.ConstantTimeCompare(before, after) == 0 {
		return false
	}
	*fresh = *old
	return true
}
