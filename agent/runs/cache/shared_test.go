package cache

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
)

// begin starts the attempt "running", and returns its cache.
func begin(t *testing.T, m *Manager, req Request) string {
	req.Attempt = "running"
	return acquire(t, m, req)
}

func TestPrefixRestoreBesideRunningStep(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		remote bool
		writes bool
		want   string
	}{
		"a reader does not prevent the copy":  {want: "newer"},
		"a writer leaves the last version":    {writes: true, want: "newer"},
		"a writer leaves its cache's archive": {remote: true, writes: true, want: "newer"},
	} {
		t.Run(name, func(t *testing.T) {
			host := newHost(t, objectstoretest.Memory())
			withKey := func(key string) Request {
				req := remoteRequest(key, "deps-")
				req.Caches[0].Remote = c.remote
				return req
			}
			if !c.remote {
				pass(t, host, withKey("deps-0"), writes(t, "older"))
			}
			pass(t, host, withKey("deps-1"), writes(t, "newer"))
			dir := begin(t, host, withKey("deps-1"))
			if c.writes {
				writes(t, "half")(dir)
			}
			pass(t, host, withKey("deps-2"), expects(t, c.want))
		})
	}
}

func TestLastWriterUploads(t *testing.T) {
	t.Parallel()
	bucket := objectstoretest.Memory()
	host := newHost(t, bucket)
	req := remoteRequest("deps")
	pass(t, host, req, writes(t, "first"))
	dir := begin(t, host, req)
	writes(t, "half")(dir)

	log := pass(t, host, req, func(string) {})
	if !strings.Contains(log, "may still be writing") {
		t.Errorf("the log of the step that finished first: %s", log)
	}
	pass(t, newHost(t, bucket), req, expects(t, "first"))

	writes(t, "second")(dir)
	host.Save(t.Context(), "running", quiet)
	pass(t, newHost(t, bucket), req, expects(t, "second"))
}

func TestReplacedFileWithFixedTimeIsUploaded(t *testing.T) {
	t.Parallel()
	bucket := objectstoretest.Memory()
	host := newHost(t, bucket)
	req := remoteRequest("deps")
	fixed := time.Unix(500_000_000, 0)
	for _, version := range []string{"1.0.1", "1.0.2"} {
		pass(t, host, req, func(dir string) {
			name := filepath.Join(dir, "tool")
			must(t, os.RemoveAll(name), os.WriteFile(name, []byte(version), 0o644), os.Chtimes(name, fixed, fixed))
		})
		log := pass(t, newHost(t, bucket), req, expects(t, version))
		if strings.Contains(log, "saved") {
			t.Errorf("an unchanged cache was uploaded: %s", log)
		}
	}
}

func TestOutageDuringRestoreKeepsArchive(t *testing.T) {
	t.Parallel()
	bucket := objectstoretest.Memory()
	req := remoteRequest("deps")
	pass(t, newHost(t, bucket), req, writes(t, "complete"))
	host := newHost(t, bucket)
	bucket.Down(true)
	pass(t, host, req, func(dir string) {
		bucket.Down(false)
		writes(t, "part")(dir)
	})
	pass(t, newHost(t, bucket), req, expects(t, "complete"))
	pass(t, host, req, expects(t, "complete"))
}

func TestEmptiedCacheIsUploaded(t *testing.T) {
	t.Parallel()
	bucket := objectstoretest.Memory()
	host := newHost(t, bucket)
	req := remoteRequest("deps")
	pass(t, host, req, writes(t, "bad"))
	pass(t, host, req, func(dir string) { must(t, os.Remove(filepath.Join(dir, "tool"))) })
	pass(t, newHost(t, bucket), req, expects(t, ""))
}
