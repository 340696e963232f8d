package pki

import (
	"bytes"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestSeal(t *testing.T) {
	t.Parallel()
	a, err := newAuthority()
	if err != nil {
		t.Fatal(err)
	}
	other, err := newAuthority()
	if err != nil {
		t.Fatal(err)
	}
	key := NewGossipKey()
	sealed, err := a.Seal("key", key)
	if err != nil || bytes.Contains(sealed, key) {
		t.Fatalf("sealed %x: %v", sealed, err)
	}
	if got, err := a.Unseal("key", sealed); err != nil || !bytes.Equal(got, key) {
		t.Errorf("opened %x: %v", got, err)
	}
	damaged := append(bytes.Clone(sealed[:len(sealed)-1]), sealed[len(sealed)-1]^1)
	for what, try := range map[string]func() ([]byte, error){
		"another authority": func() ([]byte, error) { return other.Unseal("key", sealed) },
		"another label":     func() ([]byte, error) { return a.Unseal("lock", sealed) },
		"damaged":           func() ([]byte, error) { return a.Unseal("key", damaged) },
		"nothing":           func() ([]byte, error) { return a.Unseal("key", nil) },
	} {
		if got, err := try(); ci.KindOf(err) != ci.Invalid {
			t.Errorf("%s: %x, %v", what, got, err)
		}
	}
}
