package checkout

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
	"github.com/slipway-ci/slipway/shared/runs/sourcearchive"
)

// sent returns a manager whose bucket has the archive of a work tree, and a request for it.
func sent(t *testing.T) (*Manager, *objectstoretest.Fake, Request) {
	t.Helper()
	data, sum := archive(t, &tar.Header{Name: "a.txt", Typeflag: tar.TypeReg, Mode: 0o644})
	bucket := objectstoretest.Memory()
	if _, err := bucket.Put(t.Context(), sum, bytes.NewReader(data), int64(len(data)), objectstore.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	m := New(Config{Dir: t.TempDir(), Archive: func(ctx context.Context, _ ci.TenantID, sha256 string) (io.ReadCloser, error) {
		return bucket.Get(ctx, sha256, 0, -1)
	}})
	return m, bucket, Request{Attempt: "1", Tenant: "t", Workflow: "w", Step: "s", Source: ci.Source{Archive: sum}}
}

func TestUnpackedFilesHaveTimesOfTheirOwn(t *testing.T) {
	t.Parallel()
	var headers []*tar.Header
	for i := range 20 {
		headers = append(headers, &tar.Header{Name: strconv.Itoa(i), Typeflag: tar.TypeReg, Mode: 0o644})
	}
	data, _ := archive(t, headers...)
	root, err := os.OpenRoot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	open := func(string) (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(data)), nil }
	_, err = extract(t.Context(), root, sourcearchive.Entries(open, "", sourcearchive.Limits{}), func(*tar.Header) bool { return true })
	if err != nil {
		t.Fatal(err)
	}
	times := map[int64]bool{}
	for _, h := range headers {
		info, err := root.Stat(h.Name)
		if err != nil {
			t.Fatal(err)
		}
		times[info.ModTime().UnixNano()] = true
	}
	if len(times) != len(headers) {
		t.Errorf("%d files have %d times", len(headers), len(times))
	}
}

// The second step of a run needs no bucket, and what it needs goes as mirrors do.
func TestArchiveIsKept(t *testing.T) {
	t.Parallel()
	m, bucket, req := sent(t)
	if _, err := m.Prepare(t.Context(), req, quiet); err != nil {
		t.Fatal(err)
	}
	if err := m.Release("1"); err != nil {
		t.Fatal(err)
	}
	bucket.Down(true)
	req.Attempt = "2"
	within, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	ws, err := m.Prepare(within, req, quiet)
	if err != nil {
		t.Fatal(err)
	}
	if got := read(t, filepath.Join(ws.Dir, "a.txt")); got != "text of a.txt" {
		t.Errorf("a.txt is %q", got)
	}
	kept := treesOf(t, m)["mirrors"]
	if !kept.Mirror || !kept.InUse || kept.Bytes == 0 || time.Since(kept.Used) > time.Minute {
		t.Errorf("kept is %+v", kept)
	}
	if err := m.Evict(kept.ID); !errors.Is(err, ErrInUse) {
		t.Errorf("while a step has it: %v", err)
	}
	if err := errors.Join(m.Release("2"), m.Evict(kept.ID)); err != nil {
		t.Error(err)
	}
	if left := treesOf(t, m); len(left) > 0 {
		t.Errorf("left: %v", left)
	}
}

// A checkout waits for an unavailable store, and logs that once. It does not wait for one that refuses.
func TestArchiveWaitsForTheStore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m, bucket, req := sent(t)
		bucket.Down(true)
		var told []string
		var g errgroup.Group
		g.Go(func() error {
			_, err := m.Prepare(t.Context(), req, func(line string) { told = append(told, line) })
			return err
		})
		time.Sleep(storeTimeout - time.Minute)
		synctest.Wait()
		if len(told) != 1 || !strings.Contains(told[0], "the store is down") {
			t.Errorf("the log says %q", told)
		}
		bucket.Down(false)
		if err := g.Wait(); err != nil {
			t.Error(err)
		}
		bucket.Down(true)
		req.Attempt, req.Source.Archive = "2", strings.Repeat("0", 64)
		unwanted, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := m.Prepare(unwanted, req, quiet); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("not wanted any more: %v", err)
		}
		if _, err := m.Prepare(t.Context(), req, quiet); ci.KindOf(err) != ci.Unavailable {
			t.Errorf("away for too long: %v", err)
		}
		bucket.Down(false)
		if _, err := m.Prepare(t.Context(), req, quiet); ci.KindOf(err) != ci.NotFound {
			t.Errorf("not in the bucket: %v", err)
		}
	})
}
