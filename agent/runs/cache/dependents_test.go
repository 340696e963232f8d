package cache

import (
	"bytes"
	"crypto/rand"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

var snapshot = ci.CacheSpec{Path: "deps", Key: "deps-1", Mode: ci.CacheSnapshot}

func TestTransferBelongsToItsRun(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "a", "b")
	r := f.submit(snapshot, "install", "lint install", "test install")
	f.pass(r, "install", "a", writes(t, "installed"))
	wantLog(t, f.pass(r, "lint", "a", expects(t, "installed")), "found on this host")
	if len(f.bucket.Keys()) > 0 {
		t.Errorf("a dependent on the same host has caused the uploads %v", f.bucket.Keys())
	}
	wantLog(t, f.pass(r, "test", "b", expects(t, "installed")), "from step install on a")
	object := f.bucket.Keys()[0]
	body, err := f.bucket.Get(t.Context(), object, 0, -1)
	must(t, err)
	data, err := io.ReadAll(body)
	must(t, err)
	parsed, _ := caches.ParseObject(object)
	if !bytes.HasPrefix(data, []byte("age-encryption.org/")) || caches.RunOfTransfer(object) != r.ID || parsed.Key != snapshot.Key {
		t.Errorf("the transfer is %s: %.30q", object, data)
	}
	f.pass(f.submit(snapshot, "other"), "other", "b", expects(t, ""))
	wantLog(t, f.pass(f.submit(snapshot, "other"), "other", "a", expects(t, "installed")), "from step install of run r0 on a")
}

func TestArchiveStandsForItsVersion(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "a", "b", "c")
	spec := snapshot
	spec.Remote = true
	r := f.submit(spec, "install", "lint install", "test install")
	f.pass(r, "install", "a", writes(t, "installed"))
	f.pass(r, "lint", "b", expects(t, "installed"))
	f.replace("a")
	f.pass(r, "test", "c", expects(t, "installed"))
	if len(f.bucket.Keys()) != 1 {
		t.Errorf("want only the archive: %v", f.bucket.Keys())
	}
}

func TestRestorePrefersTheKeyOfAnAncestor(t *testing.T) {
	t.Parallel()
	for name, host := range map[string]string{"same host": "a", "other host": "b"} {
		t.Run(name, func(t *testing.T) {
			f := newFleet(t, "a", "b")
			r := f.submit(snapshot, "install", "test install")
			r.Workflow.Steps[1].Caches[0].Key = "deps-2"
			r.Workflow.Steps[1].Caches[0].Restore = []string{"deps-"}
			f.pass(r, "install", "a", writes(t, "own"))
			f.pass(f.submit(snapshot, "install"), "install", host, writes(t, "other"))
			f.pass(r, "test", host, expects(t, "own"))
		})
	}
}

func TestIdleParallelStepBringsNoOlderFiles(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "a", "b")
	f.pass(f.submit(snapshot, "install"), "install", "b", func(dir string) { put(t, dir, "removed package") })
	spec := snapshot
	spec.Key = "deps-2"
	spec.Restore = []string{"deps-"}
	r := f.submit(spec, "install", "docs", "test install docs")
	f.pass(r, "install", "a", writes(t, "new"))
	f.pass(r, "docs", "b", expects(t, ""))
	got := filesIn(t, f.start(r, "test", "b").dir)
	if len(got) != 1 || got["tool"] != "new" {
		t.Errorf("the step has %v", got)
	}
}

func TestRetryStartsWithTheSameFiles(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "a", "b")
	r := f.submit(snapshot, "install", "test install")
	f.pass(r, "install", "a", writes(t, "own"))
	first := f.start(r, "test", "a")
	writes(t, "broken")(first.dir)
	f.end(first, caches.Failed)
	r.State = ci.RunFailed
	for range 2 * maxForRerun {
		other := f.submit(snapshot, "install", "test install")
		f.pass(other, "install", "a", writes(t, string(other.ID)))
		f.pass(other, "test", "a", expects(t, string(other.ID)))
		other.State = ci.RunPassed
	}
	must(t, f.hosts["a"].Settle(t.Context(), true))
	kept := f.hosts["a"].volumes()[0]
	if len(kept.Versions) != maxForRerun+1 || len(copiesIn(kept.dir)) != 1 || len(f.bucket.Keys()) != 1 {
		t.Errorf("the host keeps %v and %v, and has uploaded %v", kept.Versions, copiesIn(kept.dir), f.bucket.Keys())
	}
	f.replace("a")
	f.pass(r, "test", "b", expects(t, "own"))
}

func TestOversizedCacheServesOnlyItsRun(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "a", "b")
	spec := snapshot
	spec.MaxSize = 4
	r := f.submit(spec, "build", "test build")
	wantLog(t, f.pass(r, "build", "a", writes(t, "too large")), "is not kept for later runs")
	f.pass(r, "test", "b", expects(t, "too large"))
	f.pass(f.submit(spec, "build"), "build", "a", expects(t, ""))
}

func TestFullDiskLosesOnlyTheVersion(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	f := newFleet(t, "a")
	dir := f.hosts["a"].cfg.Dir
	must(t, syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=1m"))
	defer func() { must(t, syscall.Unmount(dir, syscall.MNT_DETACH)) }()
	f.pass(f.submit(snapshot, "install"), "install", "a", writes(t, "old"))
	r := f.submit(snapshot, "install", "test install")
	wantLog(t, f.pass(r, "install", "a", writes(t, strings.Repeat(rand.Text(), 25_000))), "no space left")
	wantLog(t, f.cannotStart(r, "test", "a").Message, "also repeats step install")
	f.pass(f.submit(snapshot, "install"), "install", "a", expects(t, "old"))
}

func TestPowerFailureGivesNoCorruptFile(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "a")
	r := f.submit(snapshot, "install", "test install")
	f.pass(r, "install", "a", writes(t, "intact"))
	packs, err := filepath.Glob(filepath.Join(f.hosts["a"].cfg.Dir, "*", storeName, "*.pack"))
	must(t, err, os.WriteFile(packs[0], make([]byte, 6), 0o600))
	f.hosts["a"].cfg.BootID = "next"
	f.restart("a")
	wantLog(t, f.cannotStart(r, "test", "a").Message, "also repeats step install")
}

func TestParallelFirstStepsStartAlike(t *testing.T) {
	t.Parallel()
	for _, host := range []string{"a", "b"} {
		f := newFleet(t, "a", "b")
		f.pass(f.submit(snapshot, "web"), "web", "a", writes(t, "main"))
		r := f.submit(snapshot, "web", "api", "pack web api")
		f.pass(r, "web", "a", expects(t, "main"))
		f.pass(f.submit(snapshot, "web"), "web", host, writes(t, "branch"))
		f.pass(r, "api", host, func(dir string) { put(t, dir, "api") })
		f.pass(r, "pack", host, expects(t, "main"))
	}
}

func TestTransferOmitsWhatTheHostHas(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "a", "b")
	large := make([]byte, 1<<20)
	_, _ = rand.Read(large)
	r := f.submit(snapshot, "install", "lint install", "pack lint")
	f.pass(r, "install", "a", func(dir string) { must(t, os.WriteFile(filepath.Join(dir, "large"), large, 0o644)) })
	f.pass(r, "lint", "b", writes(t, "linted"))
	got := filesIn(t, f.start(r, "pack", "a").dir)
	var uploaded int64
	for _, key := range f.bucket.Keys() {
		object, err := f.bucket.Stat(t.Context(), key)
		must(t, err)
		uploaded += object.Size
	}
	if got["tool"] != "linted" || got["large"] != string(large) || uploaded > 1<<20+10_000 {
		t.Errorf("after uploads of %d bytes, the files are %.10q", uploaded, got)
	}
}
