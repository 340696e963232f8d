package workspacefiles

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/gob"
	"fmt"
	"slices"
)

// maxEarlierMasks limits the bytes of the masks that return from an earlier run. A step that masks a new value in each
// run would otherwise collect them without end.
const maxEarlierMasks = 256 << 10

// Masks are the values that the logs must hide because a workspace's files may contain them. They are encrypted
// with the seed of the attempt's caches, which differs for each tenant and trust level, and is not stored with the files.
// Masks is empty if there are no such values.
type Masks []byte

func cipherOf(seed string) (cipher.AEAD, error) {
	key, err := hkdf.Key(sha256.New, []byte(seed), nil, "masks of a workspace", 32)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

func sealMasks(seed string, values []string) (Masks, error) {
	if len(values) == 0 {
		return nil, nil
	}
	var plain bytes.Buffer
	err := gob.NewEncoder(&plain).Encode(slices.Compact(slices.Sorted(slices.Values(values))))
	if err != nil {
		return nil, err
	}
	box, err := cipherOf(seed)
	if err != nil {
		return nil, err
	}
	return box.Seal(nil, nil, plain.Bytes(), nil), nil
}

// Open returns the values. It fails at another trust level.
func (m Masks) Open(seed string) (values []string, _ error) {
	if len(m) == 0 {
		return nil, nil
	}
	box, err := cipherOf(seed)
	if err != nil {
		return nil, err
	}
	plain, err := box.Open(nil, nil, m, nil)
	if err != nil {
		return nil, fmt.Errorf("the files may contain secrets of another trust level: %w", err)
	}
	err = gob.NewDecoder(bytes.NewReader(plain)).Decode(&values)
	return values, err
}

// with returns the masks with more values.
func (m Masks) with(seed string, more []string) (Masks, error) {
	values, err := m.Open(seed)
	if err != nil {
		return nil, err
	}
	return sealMasks(seed, append(values, more...))
}
