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

// layerOf packs empty files. A name with a leading minus removes a file.
func layerOf(t *testing.T, base, names string) []byte {
	t.Helper()
	var packed bytes.Buffer
	z, err := zstd.NewWriter(&packed)
	if err != nil {
		t.Fatal(err)
	}
	w := tar.NewWriter(z)
	err = w.WriteHeader(&tar.Header{Name: ".git", Typeflag: tar.TypeDir, PAXRecords: map[string]string{BaseRecord: base}})
	for name := range strings.FieldsSeq(names) {
		h := &tar.Header{Name: strings.TrimPrefix(name, "-"), Typeflag: tar.TypeReg}
		if h.Name != name {
			h.Typeflag = TypeRemoved
		}
		err = errors.Join(err, w.WriteHeader(h))
	}
	err = errors.Join(err, w.Close(), z.Close())
	if err != nil {
		t.Fatal(err)
	}
	return packed.Bytes()
}

func TestEntriesOfALayer(t *testing.T) {
	t.Parallel()
	base, layer := strings.Repeat("a", 64), strings.Repeat("b", 64)
	archives := map[string][]byte{
		base: layerOf(t, "", "kept edited removed"), layer: layerOf(t, base, "edited -removed new"),
		"nested": layerOf(t, layer, ""), "escaping": layerOf(t, "../other", ""),
	}
	open := func(sum string) (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(archives[sum])), nil }
	for name, c := range map[string]struct {
		archive string
		limits  Limits
		want    string
	}{
		"a complete archive":    {base, Limits{}, ".git kept edited removed"},
		"a layer":               {layer, Limits{}, ".git edited new kept"},
		"a layer on a layer":    {"nested", Limits{}, ".git " + ErrNestedLayer.Error()},
		"a path as the base":    {"escaping", Limits{}, "the archive's record SLIPWAY.base is not a SHA-256"},
		"one limit for the two": {layer, Limits{Files: 5}, ".git edited new the work tree is too large: the maximum is 5 files"},
	} {
		t.Run(name, func(t *testing.T) {
			var got []string
			for entry, err := range Entries(open, c.archive, c.limits) {
				if err != nil {
					got = append(got, err.Error())
				} else {
					got = append(got, entry.Name)
				}
			}
			if strings.Join(got, " ") != c.want {
				t.Errorf("got %q, want %s", got, c.want)
			}
		})
	}
}
