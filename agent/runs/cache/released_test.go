package cache

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

// releasedVolume writes the volume of the key deps-1 as 0.6.0 did, and returns its directory of files.
func releasedVolume(t *testing.T, m *Manager, fields string) string {
	dir := m.dir(remoteRequest(""), snapshot)
	data := filepath.Join(dir, "data")
	record := `{"Tenant":"a","Scope":"workflow/w","Key":"deps-1","Used":"2027-01-01T00:00:00Z",` + fields + `}`
	must(t, os.MkdirAll(data, 0o777), os.WriteFile(filepath.Join(dir, "record.json"), []byte(record), 0o600))
	writes(t, "released")(data)
	return data
}

func TestReleasedDirectoryBecomesTheFirstVersion(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ mode, key, fields, want string }{
		"snapshot":     {ci.CacheSnapshot, "deps-1", `"Passed":true`, "released"},
		"exclusive":    {ci.CacheExclusive, "deps-1", `"Passed":true`, "released"},
		"shared":       {ci.CacheShared, "deps-1", `"Passed":true`, "released"},
		"restored":     {ci.CacheSnapshot, "deps-2", `"Passed":true`, "released"},
		"never passed": {ci.CacheShared, "deps-1", `"Passed":false`, ""},
		"interrupted":  {ci.CacheShared, "deps-1", `"Passed":true,"Interruptions":1`, ""},
	} {
		t.Run(name, func(t *testing.T) {
			m := newHost(t, nil)
			m.cfg.BootID = "boot"
			releasedVolume(t, m, c.fields)
			must(t, m.Sweep())
			req := remoteRequest(c.key, "deps-")
			req.Caches[0].Mode = c.mode
			release := interrupt(t, m, req, writes(t, "half"))
			release()
			pass(t, m, req, expects(t, c.want))
		})
	}
}

func TestStepRunsThroughAnUpgrade(t *testing.T) {
	t.Parallel()
	for name, mode := range map[string]string{"exclusive": ci.CacheExclusive, "shared": ci.CacheShared} {
		t.Run(name, func(t *testing.T) {
			m := newHost(t, nil)
			m.cfg.BootID = "boot"
			data := releasedVolume(t, m, `"Passed":false`)
			req := remoteRequest("deps-1")
			req.Caches[0].Mode = mode
			m.Adopt(req)
			must(t, m.Sweep())
			writes(t, "finished")(data)
			m.Release(req.Attempt, true)
			pass(t, m, req, expects(t, "finished"))
		})
	}
}

func TestAncestorOnAnOlderAgent(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "old", "new")
	spec := ci.CacheSpec{Path: "deps", Key: "k", Remote: true}
	f.pass(f.submit(spec, "install"), "install", "new", writes(t, "stale"))
	r := f.submit(spec, "install", "test install")
	f.pass(r, "install", "old", writes(t, "archived"))
	r.Steps[0].Last().Caches = nil
	wantLog(t, f.pass(r, "test", "new", expects(t, "archived")), "older than 0.7.0")
}
