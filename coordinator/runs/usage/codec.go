package usage

import (
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"math"
	"sync"

	"github.com/fxamacker/cbor/v2"
	"github.com/klauspost/compress/zstd"
)

const (
	// formatVersion is the first byte of what is signed. Any change to a stored type needs a new one.
	formatVersion = 1
	maxObject     = 1 << 30
)

var (
	errDamaged = errors.New("it is damaged, or no coordinator of this cluster has written it")
	errNewer   = errors.New("a later version of Slipway has written it")
)

var decoding = sync.OnceValue(func() cbor.DecMode {
	mode, _ := cbor.DecOptions{MaxMapPairs: math.MaxInt32, UTF8: cbor.UTF8DecodeInvalid}.DecMode() // fixed options
	return mode
})

// codec compresses and signs values. Agents that hold the bucket's own keys can write anywhere in it.
type codec struct {
	secret func() []byte
	zip    *zstd.Encoder
	unzip  *zstd.Decoder
}

func newCodec(secret func() []byte) codec {
	zip, _ := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<20), zstd.WithLowerEncoderMem(true)) // fixed options
	unzip, _ := zstd.NewReader(nil, zstd.WithDecoderMaxMemory(maxObject))
	return codec{secret: secret, zip: zip, unzip: unzip}
}

func (c codec) pack(v any) []byte {
	plain, _ := cbor.Marshal(v) // plain data
	return c.zip.EncodeAll(plain, []byte{formatVersion})
}

func (c codec) mac(place string, packed []byte) []byte {
	m := hmac.New(sha256.New, c.secret())
	m.Write([]byte("usage history\n" + place + "\n")) // no other use of the secret begins so
	m.Write(packed)
	return m.Sum(nil)
}

// sign binds a packed value to its place, so that it is invalid for another tenant or day.
func (c codec) sign(place string, packed []byte) []byte {
	return append(c.mac(place, packed), packed...)
}

// open verifies and decodes the result of sign.
func (c codec) open(place string, signed []byte, into any) error {
	if len(signed) <= sha256.Size {
		return errDamaged
	}
	packed := signed[sha256.Size:]
	if !hmac.Equal(signed[:sha256.Size], c.mac(place, packed)) {
		return errDamaged
	}
	if packed[0] != formatVersion {
		return errNewer
	}
	plain, err := c.unzip.DecodeAll(packed[1:], nil)
	if err == nil {
		err = decoding().Unmarshal(plain, into)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", errDamaged, err)
	}
	return nil
}
