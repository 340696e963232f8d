package process

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
)

func TestGitIgnoresMounts(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	out, err := exec.CommandContext(t.Context(), "git", "init", "--template=", dir).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	err = createSymlinks(runtime.Spec{WorkDir: dir, Mounts: []runtime.Mount{{Source: t.TempDir(), Target: filepath.Join(dir, "web/[id] deps")}}})
	if err != nil {
		t.Fatal(err)
	}
	out, err = exec.CommandContext(t.Context(), "git", "-C", dir, "status", "--porcelain").CombinedOutput()
	if err != nil || len(out) > 0 {
		t.Errorf("git status: %v: %s", err, out)
	}
}
