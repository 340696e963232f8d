package sourcearchive

import (
	"archive/tar"
	"cmp"
	"errors"
	"fmt"
	"io"
	"iter"

	"github.com/klauspost/compress/zstd"
)

const (
	// MaxBytes is the maximum size of an archive, and of all files in it.
	MaxBytes = 8 << 30

	maxFiles         = 1_000_000
	maxNameBytes     = 4096
	maxDecoderMemory = 256 << 20
)

// ErrTooLarge means that an archive exceeds a limit.
var ErrTooLarge = errors.New("too large")

// Limits bound the cost of a malicious archive. A zero field has its default.
type Limits struct {
	// Files is the maximum number of entries. The default is a million.
	Files int
	// Unpacked is how many bytes are decompressed at most, with headers and padding. The default is twice MaxBytes.
	Unpacked int64
}

// Reader iterates over the entries of an archive, which is a tar file compressed with zstd.
// It does not validate the entries' paths or types.
type Reader struct {
	decoder *zstd.Decoder
	// unpacked ends one byte after limits.Unpacked.
	unpacked *io.LimitedReader
	entries  *tar.Reader
	limits   Limits
	files    int
	bytes    int64
}

// NewReader returns a reader that the caller must close. It reads packed only during its calls.
func NewReader(packed io.Reader, limits Limits) (*Reader, error) {
	decoder, err := zstd.NewReader(packed, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxDecoderMemory))
	if err != nil {
		return nil, err
	}
	limits.Files = cmp.Or(limits.Files, maxFiles)
	limits.Unpacked = cmp.Or(limits.Unpacked, 2*MaxBytes)
	unpacked := &io.LimitedReader{R: decoder, N: limits.Unpacked + 1}
	return &Reader{decoder: decoder, unpacked: unpacked, entries: tar.NewReader(unpacked), limits: limits}, nil
}

// Next advances to the next entry, whose content Read then returns. After the last one it returns io.EOF.
func (r *Reader) Next() (*tar.Header, error) {
	h, err := r.entries.Next()
	err = r.checkUnpacked(err)
	if err != nil {
		return nil, err
	}
	switch {
	case h.Size < 0: // package tar accepts that of a directory or a link
		return nil, tar.ErrHeader
	case h.Size > MaxBytes-r.bytes: // a sparse file is larger than its part of the stream
		return nil, fmt.Errorf("the work tree is %w: the maximum is %d GiB", ErrTooLarge, MaxBytes>>30)
	case r.files == r.limits.Files:
		return nil, fmt.Errorf("the work tree is %w: the maximum is %d files", ErrTooLarge, r.limits.Files)
	case len(h.Name) > maxNameBytes:
		return nil, fmt.Errorf("a path is %w: the maximum is %d bytes", ErrTooLarge, maxNameBytes)
	}
	r.files++
	r.bytes += h.Size
	return h, nil
}

// All yields the results of Next until the archive ends or an error has been yielded.
func (r *Reader) All() iter.Seq2[*tar.Header, error] {
	return func(yield func(*tar.Header, error) bool) {
		for {
			h, err := r.Next()
			if errors.Is(err, io.EOF) || !yield(h, err) || err != nil {
				return
			}
		}
	}
}

// Read reads the content of the current entry.
func (r *Reader) Read(p []byte) (int, error) {
	n, err := r.entries.Read(p)
	return n, r.checkUnpacked(err)
}

// Close releases the decoder. It does not close the packed stream.
func (r *Reader) Close() { r.decoder.Close() }

// checkUnpacked replaces err if the stream was cut at its limit, which could pass for the end of the archive.
func (r *Reader) checkUnpacked(err error) error {
	if r.unpacked.N == 0 {
		return fmt.Errorf("the work tree is %w: the maximum is %d MiB unpacked", ErrTooLarge, r.limits.Unpacked>>20)
	}
	return err
}
