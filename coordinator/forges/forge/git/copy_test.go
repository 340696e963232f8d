package git_test

import (
	"bytes"
	"crypto/rand"
	"errors"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
)

func TestArchiveLimits(t *testing.T) {
	t.Parallel()
	work, noise := forgetest.NewClone(t, "unused"), make([]byte, 100<<10)
	_, _ = rand.Read(noise)
	commit := work.Commit("Large", map[string]string{"zeros": strings.Repeat("0", 1<<20), "noise": string(noise)})
	archiver := open(t, forge.Config{AllowLocal: true})
	for want, limits := range map[string]forge.ArchiveOptions{
		"the download is too large": {MaxBytes: 50 << 10, MaxFiles: 2},
		"in 2 files":                {MaxBytes: 1 << 20, MaxFiles: 2},
		"in 1 files":                {MaxBytes: 2 << 20, MaxFiles: 1},
	} {
		var out bytes.Buffer
		if err := archiver.Archive(t.Context(), work.Dir, commit, limits, &out); !errors.Is(err, forge.ErrTooLarge) ||
			!strings.Contains(err.Error(), want) || out.Len() > 0 {
			t.Errorf("got %v after %d bytes, want %q", err, out.Len(), want)
		}
	}
}
