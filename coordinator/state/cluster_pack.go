package state

import "github.com/klauspost/compress/zstd"

// maxPart is the maximum number of bytes of a packed workflow or run in one command.
const maxPart = 128 << 10

// pack compresses data and splits it into parts that each fit in a command.
func pack(plain []byte) (parts [][]byte, err error) {
	// The default level and window allocate up to 17 MiB, and 1 MiB even for the smallest workflow.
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

// unpack is the inverse of pack. It fails if the result exceeds limit bytes.
func unpack(parts [][]byte, limit uint64) ([]byte, error) {
	var packed []byte
	for _, p := range parts {
		packed = append(packed, p...)
	}
	dec, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(limit))
	if err != nil {
		return nil, err
	}
	defer dec.Close()
	return dec.DecodeAll(packed, nil)
}

// hasAllParts reports whether no part is missing.
func hasAllParts(parts [][]byte) bool {
	for _, p := range parts {
		if p == nil {
			return false
		}
	}
	return true
}
