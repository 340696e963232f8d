package state

import "github.com/klauspost/compress/zstd"

// maxPart is how many bytes one command of the log carries of something large.
const maxPart = 128 << 10

// pack compresses what is too large for one command and cuts it into parts.
func pack(plain []byte) (parts [][]byte, err error) {
	// The usual level and window take up to 17 MiB, for the smallest workflow one.
	enc, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest),
		zstd.WithWindowSize(512<<10), zstd.WithLowerEncoderMem(true))
	if err != nil {
		return nil, err
	}
	packed := enc.EncodeAll(plain, nil)
	for at := 0; at < len(packed); at += maxPart {
		parts = append(parts, packed[at:min(at+maxPart, len(packed))])
	}
	return parts, nil
}

// unpack is the inverse of pack, for what has at most so many bytes.
func unpack(parts [][]byte, most uint64) ([]byte, error) {
	var packed []byte
	for _, p := range parts {
		packed = append(packed, p...)
	}
	dec, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(most))
	if err != nil {
		return nil, err
	}
	defer dec.Close()
	return dec.DecodeAll(packed, nil)
}

// whole reports whether no part is missing.
func whole(parts [][]byte) bool {
	for _, p := range parts {
		if p == nil {
			return false
		}
	}
	return true
}
