package pki

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"fmt"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Seal encrypts a small secret for those who hold the authority's key. Only the same
// label opens it.
func (a *Authority) Seal(label string, secret []byte) ([]byte, error) {
	box, err := a.box(label)
	if err != nil {
		return nil, err
	}
	nonce := make([]byte, box.NonceSize())
	_, _ = rand.Read(nonce) // never fails: crypto/rand ends the process instead
	return box.Seal(nonce, nonce, secret, []byte(label)), nil
}

// Unseal is the reverse of Seal.
func (a *Authority) Unseal(label string, sealed []byte) ([]byte, error) {
	box, err := a.box(label)
	if err != nil {
		return nil, err
	}
	if len(sealed) < box.NonceSize() {
		return nil, ci.Errorf(ci.Invalid, "cannot decrypt the %s: the data is truncated", label)
	}
	secret, err := box.Open(nil, sealed[:box.NonceSize()], sealed[box.NonceSize():], []byte(label))
	if err != nil {
		return nil, ci.Errorf(ci.Invalid, "cannot open the sealed %s: it is damaged, or was sealed by another CA: %w", label, err)
	}
	return secret, nil
}

func (a *Authority) box(label string) (cipher.AEAD, error) {
	key, err := a.Derive("seal " + label)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, fmt.Errorf("cannot encrypt a %s: %w", label, err)
	}
	return cipher.NewGCM(block)
}

// NewGossipKey draws a key for the gossip.
func NewGossipKey() []byte {
	key := make([]byte, gossipBytes)
	_, _ = rand.Read(key) // never fails: crypto/rand ends the process instead
	return key
}
