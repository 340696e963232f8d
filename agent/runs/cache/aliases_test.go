package cache

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

// passIn runs a step in the workspace /srv/ci/STEP, checks its aliases, and restarts its agent before the commit.
func (f *fleet) passIn(r *ci.Run, step, host string, files map[string]string, want ...string) {
	f.t.Helper()
	j := f.start(r, step, host)
	got, err := f.hosts[host].Aliases(j.ID, "/srv/ci/"+step)
	must(f.t, err)
	slices.Sort(got)
	if !slices.Equal(got, want) {
		f.t.Errorf("%s has the aliases %q, want %q", step, got, want)
	}
	for name, content := range files {
		must(f.t, os.WriteFile(filepath.Join(j.dir, name), []byte(content), 0o644))
	}
	f.restart(host)
	f.end(j, caches.Passed)
}

func TestAliasesFollowTheFilesThatNeedThem(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "a", "b")
	r := f.submit(snapshot, "install", "lint install", "test install", "join lint test", "last join")
	f.passIn(r, "install", "a", map[string]string{"tool": "#!/srv/ci/install/python"})
	f.passIn(r, "lint", "b", map[string]string{"log": "no path"}, "/srv/ci/install")
	f.passIn(r, "test", "a", map[string]string{"bytecode": "/srv/ci/test/source", "script": "#!/srv/ci/install/python"}, "/srv/ci/install")
	f.passIn(r, "join", "b", map[string]string{"tool": "", "bytecode": ""}, "/srv/ci/install", "/srv/ci/test")
	f.passIn(r, "last", "a", nil, "/srv/ci/install")

	restored := ci.CacheSpec{Path: "deps", Key: "deps-2", Restore: []string{"deps-"}, Mode: ci.CacheSnapshot}
	f.passIn(f.submit(restored, "other"), "other", "b", nil, "/srv/ci/install")
	f.passIn(f.submit(snapshot, "install"), "install", "b", nil)
}

func TestSharedCacheHasNoAliases(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "a")
	r := f.submit(ci.CacheSpec{Path: "store", Key: "store", Mode: ci.CacheShared}, "install", "test install")
	f.passIn(r, "install", "a", map[string]string{"log": "/srv/ci/install"})
	f.passIn(r, "test", "a", nil)
}
