package cache

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

func writes(t *testing.T, text string) func(string) {
	return func(dir string) { must(t, os.WriteFile(filepath.Join(dir, "tool"), []byte(text), 0o644)) }
}

func expects(t *testing.T, want string) func(string) {
	return func(dir string) {
		t.Helper()
		got, err := os.ReadFile(filepath.Join(dir, "tool"))
		if string(got) != want {
			t.Errorf("the cache has %q, want %q: %v", got, want, err)
		}
	}
}

// interrupt runs a step that is killed. The caller releases its caches.
func interrupt(t *testing.T, m *Manager, req Request, step func(string)) (release func()) {
	req.Attempt = "killed"
	mounts, err := m.Acquire(t.Context(), req, func(string) {})
	must(t, err)
	step(mounts[0].Source)
	m.Commit(t.Context(), req.Attempt, caches.Killed, quiet)
	return func() { m.Release(req.Attempt, false) }
}

func TestInterruptedWriteDoesNotSpread(t *testing.T) {
	t.Parallel()
	bucket := objectstoretest.Memory()
	host := newHost(t, bucket)
	req := remoteRequest("deps-1")
	pass(t, host, req, writes(t, "complete"))
	release := interrupt(t, host, req, writes(t, "half"))

	pass(t, host, req, expects(t, "complete"))
	pass(t, newHost(t, bucket), req, expects(t, "complete"))
	pass(t, host, remoteRequest("deps-2", "deps-"), expects(t, "complete"))

	release()
	pass(t, host, req, expects(t, "complete"))
}

func TestInterruptedReaderLeavesCacheWarm(t *testing.T) {
	t.Parallel()
	bucket := objectstoretest.Memory()
	host := newHost(t, bucket)
	req := remoteRequest("deps")
	pass(t, host, req, writes(t, "first"))
	release := interrupt(t, host, req, expects(t, "first"))
	release()

	log := pass(t, host, req, writes(t, "second"))
	if strings.Contains(log, "restored") {
		t.Errorf("an unchanged cache was downloaded again: %s", log)
	}
	pass(t, newHost(t, bucket), req, expects(t, "second"))
}

func TestEmptyCacheDoesNotHideLaterArchive(t *testing.T) {
	t.Parallel()
	bucket := objectstoretest.Memory()
	early := newHost(t, bucket)
	req := remoteRequest("deps")
	pass(t, early, req, func(string) {})
	pass(t, newHost(t, bucket), req, writes(t, "complete"))
	pass(t, early, req, expects(t, "complete"))
}

func TestFailedReaderKeepsUnsavedCache(t *testing.T) {
	t.Parallel()
	host := newHost(t, objectstoretest.Memory())
	req := remoteRequest("deps")
	mounts, err := host.Acquire(t.Context(), req, func(string) {})
	must(t, err)
	writes(t, "unsaved")(mounts[0].Source)
	host.Release(req.Attempt, true)

	release := interrupt(t, host, req, expects(t, "unsaved"))
	release()
	pass(t, host, req, expects(t, "unsaved"))
}
