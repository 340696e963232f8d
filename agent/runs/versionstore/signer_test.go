package versionstore

import (
	"bytes"
	"crypto/sha256"
	"testing"
)

func TestSignerEqualsThePlainHash(t *testing.T) {
	t.Parallel()
	plain := sha256.New()
	signed := newSigner(sha256.New())
	for i, size := range []int{0, 512, signerBuffer / 2, signerBuffer + 1, 1} {
		for part := range 3 {
			data := bytes.Repeat([]byte{byte(3*i + part)}, size)
			plain.Write(data)
			_, _ = signed.Write(data)
			clear(data) // the caller reuses its buffer
		}
		if !bytes.Equal(signed.sum(), plain.Sum(nil)) {
			t.Fatalf("the sums differ after writes of %d bytes", size)
		}
	}
}
