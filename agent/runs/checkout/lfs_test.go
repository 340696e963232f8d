package checkout

import (
	"path/filepath"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Large files come where they are asked for, and only there, whatever the host's own
// configuration of Git LFS.
func TestLargeFiles(t *testing.T) {
	t.Parallel()
	needs.Program(t, "git-lfs")
	dir, server := t.TempDir(), filepath.Join(t.TempDir(), "server.git")
	gitIn(t, dir, "init", "-q", "-b", "main")
	gitIn(t, dir, "lfs", "install", "--local")
	gitIn(t, dir, "lfs", "track", "*.bin")
	write(t, filepath.Join(dir, "model.bin"), "large\n")
	sha := commit(t, dir)
	gitIn(t, dir, "init", "-q", "--bare", server)
	gitIn(t, dir, "push", "-q", "file://"+server, "main")

	m := New(Config{Dir: t.TempDir(), Paths: true, Env: []string{"GIT_CONFIG_NOSYSTEM=1", "HOME=" + t.TempDir()}})
	for attempt, lfs := range map[ci.AttemptID]bool{"without": false, "with": true} {
		ws, err := m.Prepare(t.Context(), Request{
			Attempt: attempt, Tenant: "t", Workflow: "w", Step: string(attempt),
			Source: ci.Source{Repo: "file://" + server, SHA: sha}, Checkout: ci.Checkout{LFS: lfs},
		}, quiet)
		if err != nil {
			t.Fatal(err)
		}
		if got := read(t, filepath.Join(ws.Dir, "model.bin")); (got == "large\n") != lfs {
			t.Errorf("%s: model.bin is %q", attempt, got)
		}
	}
}
