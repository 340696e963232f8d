package sourcearchive

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
)

// pack returns an archive without a trailer. Only small files get their content.
func pack(t *testing.T, headers []tar.Header) io.Reader {
	t.Helper()
	var packed bytes.Buffer
	z, err := zstd.NewWriter(&packed, zstd.WithEncoderConcurrency(1))
	if err != nil {
		t.Fatal(err)
	}
	w := tar.NewWriter(z)
	for _, h := range headers {
		err = errors.Join(err, w.WriteHeader(&h))
		if h.Size > 0 && h.Size <= 4096 {
			_, failure := w.Write(make([]byte, h.Size))
			err = errors.Join(err, failure)
		}
	}
	err = errors.Join(err, z.Close())
	if err != nil {
		t.Fatal(err)
	}
	return &packed
}

func TestLimits(t *testing.T) {
	t.Parallel()
	two := []tar.Header{{Name: "a", Size: 512}, {Name: "b", Size: 512}} // 2048 bytes
	for name, tt := range map[string]struct {
		headers []tar.Header
		limits  Limits
		read    string
		want    error
	}{
		"empty":                  {},
		"at the limits":          {headers: two, limits: Limits{Files: 2, Unpacked: 2048}, read: "ab"},
		"too many files":         {headers: two, limits: Limits{Files: 1}, read: "a", want: ErrTooLarge},
		"cut between two files":  {headers: two, limits: Limits{Unpacked: 1024}, read: "a", want: ErrTooLarge},
		"cut within a file":      {headers: two, limits: Limits{Unpacked: 2000}, read: "a", want: ErrTooLarge},
		"too much content":       {headers: []tar.Header{two[0], {Name: "b", Size: MaxBytes - 511}}, read: "a", want: ErrTooLarge},
		"long path":              {headers: []tar.Header{{Name: strings.Repeat("a", maxNameBytes+1)}}, want: ErrTooLarge},
		"negative size of a dir": {headers: []tar.Header{{Name: "a", Typeflag: tar.TypeDir, Size: -1}}, want: tar.ErrHeader},
	} {
		t.Run(name, func(t *testing.T) {
			r, err := NewReader(pack(t, tt.headers), tt.limits)
			if err != nil {
				t.Fatal(err)
			}
			defer r.Close()
			var read string
			var got error
			for h, err := range r.All() {
				if err == nil {
					_, err = io.Copy(io.Discard, r)
				}
				if err != nil {
					got = err
					break
				}
				read += h.Name
			}
			if read != tt.read || !errors.Is(got, tt.want) {
				t.Errorf("read %q with the error %v, want %q and %v", read, got, tt.read, tt.want)
			}
		})
	}
}
