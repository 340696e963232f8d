package logship

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/slipway-ci/slipway/agent/runs/inputcopies"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// copyingHost is an agent that keeps copies, and counts its downloads of artifacts.
type copyingHost struct {
	Bucket
	ship      *Shipper
	dir       string
	downloads atomic.Int64
}

func newCopyingHost(t *testing.T, b Bucket) *copyingHost {
	h := &copyingHost{Bucket: b, dir: t.TempDir()}
	h.ship = New(Config{Bucket: h, Log: discard(), Copies: inputcopies.New(h.dir)})
	return h
}

func (h *copyingHost) Get(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	if strings.Contains(key, "/artifacts/") {
		h.downloads.Add(1)
	}
	return h.Bucket.Get(ctx, key, off, n)
}

// runShards restores an input for concurrent steps, which then change their files. It returns the number of downloads.
func (h *copyingHost) runShards(t *testing.T, in ci.Input, files map[string]string) int {
	var wg sync.WaitGroup
	for range 4 {
		to := t.TempDir()
		wg.Go(func() {
			_, err := h.ship.Inputs(t.Context(), inputWait, []ci.Input{in}, to, func(string) {})
			for name, text := range files {
				wantFile(t, filepath.Join(to, name), text)
				if err == nil {
					err = os.WriteFile(filepath.Join(to, name), []byte("changed"), 0o600)
				}
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	return int(h.downloads.Swap(0))
}

func TestHostDownloadsNoInputTwice(t *testing.T) {
	t.Parallel()
	files := map[string]string{}
	for i := range 40 {
		files[fmt.Sprintf("d%d/%d", i%7, i)] = fmt.Sprint(i)
	}
	b := objectstoretest.Memory()
	producer, other := newCopyingHost(t, b), newCopyingHost(t, b)
	provide(t, producer.ship, "unused", workspace(t, files))
	if copies, _ := os.ReadDir(producer.dir); len(copies) > 0 {
		t.Error("the host copies artifacts that no step needs")
	}
	producer.ship.KeepCopies(logpath.New("s3://b/c", "t", "r", "build", 1, 1))
	in, _ := provide(t, producer.ship, "build", workspace(t, files))
	if got := producer.runShards(t, in, files); got != 0 {
		t.Errorf("the host downloaded %d files that it had uploaded", got)
	}
	if got := other.runShards(t, in, files) + other.runShards(t, in, files); got != len(files) {
		t.Errorf("another host made %d downloads for %d files", got, len(files))
	}

	copies, err := filepath.Glob(other.dir + "/*/*")
	check(t, err)
	check(t, os.WriteFile(copies[0], []byte("what a power loss has left"), 0o600))
	check(t, os.Remove(copies[1]))
	if got := other.runShards(t, in, files); got != 2 {
		t.Errorf("a damaged and a missing copy caused %d downloads", got)
	}
}
