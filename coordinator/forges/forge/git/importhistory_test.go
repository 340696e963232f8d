package git

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"maps"
	"path/filepath"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/shared/runs/sourcearchive"
)

func TestServedRefs(t *testing.T) {
	t.Parallel()
	old, tag, own := strings.Repeat("a", 40), strings.Repeat("b", 40), strings.Repeat("c", 40)
	packed := strings.Join([]string{
		"# pack-refs with: peeled fully-peeled sorted",
		old + " refs/remotes/origin/HEAD", old + " refs/remotes/origin/main", old + " refs/remotes/origin/topic", old + " refs/remotes/origin/topic/old",
		tag + " refs/tags/v1", "^" + old, old + " refs/../config", "ref: refs/heads/other",
	}, "\n")
	want := map[string]string{"refs/heads/main": old, "refs/heads/topic": own, "refs/tags/v1": tag}
	got := servedRefs(packed, "refs/heads/topic", own)
	if !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestImportRefusesAWrongHistory(t *testing.T) {
	t.Parallel()
	commit := strings.Repeat("a", 40)
	for name, c := range map[string]struct{ commit, file, text string }{
		"the commit is missing":   {commit, ".git/config", "[core]\n\tfsmonitor = touch ran"},
		"the record is no commit": {"--help", ".git/HEAD", ""},
		"shallow has other text":  {commit, ".git/shallow", "--help"},
	} {
		var archive bytes.Buffer
		z, err := zstd.NewWriter(&archive)
		if err != nil {
			t.Fatal(err)
		}
		w := tar.NewWriter(z)
		err = errors.Join(
			w.WriteHeader(&tar.Header{Name: ".git", Typeflag: tar.TypeDir, PAXRecords: map[string]string{sourcearchive.CommitRecord: c.commit}}),
			w.WriteHeader(&tar.Header{Name: c.file, Size: int64(len(c.text))}))
		_, failure := io.WriteString(w, c.text)
		cache := t.TempDir()
		client, invalid := New(forge.Config{CacheDir: cache})
		err = errors.Join(err, failure, invalid, w.Close(), z.Close())
		if err != nil {
			t.Fatal(err)
		}
		_, err = client.Import(t.Context(), "tenant", name, "refs/heads/main", func(string) (io.ReadCloser, error) { return io.NopCloser(&archive), nil })
		left, _ := filepath.Glob(filepath.Join(cache, copyPrefix+"*"))
		if !errors.Is(err, forge.ErrInvalid) || len(left) > 0 {
			t.Errorf("%s: got %v, and the copies %v", name, err, left)
		}
	}
}

func FuzzServedRefs(f *testing.F) {
	commit := strings.Repeat("a", 40)
	f.Add(commit + " refs/remotes/origin/main\n^" + commit + "\n")
	f.Fuzz(func(t *testing.T, packed string) {
		refs := servedRefs(packed, "refs/heads/main", commit)
		for name, object := range refs {
			if !forge.IsRef(name) || !forge.IsCommit(object) || refs["refs/heads/main"] != commit {
				t.Errorf("%q gives %q", packed, refs)
			}
		}
	})
}
