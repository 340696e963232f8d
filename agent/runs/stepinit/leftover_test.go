package stepinit

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// A non-root agent cannot kill processes that a step left through sudo. The step still finishes,
// and its log reports them.
func TestLeftByAnotherUser(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	setpriv := needs.Program(t, "setpriv")
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	dir := step(t, "/bin/sh", "-c", "./sudo --reuid=0 --clear-groups sleep 300 & echo $! >pid; until grep -q '^Uid:.0' /proc/$!/status; do sleep 0.01; done; exit 4")
	for name, from := range map[string]string{"sudo": setpriv, "init": self} {
		if out, err := exec.Command("cp", from, filepath.Join(dir, name)).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	if err := errors.Join(
		os.Chmod(filepath.Dir(dir), 0o755), os.Chmod(filepath.Join(dir, "init"), 0o755),
		os.Chmod(filepath.Join(dir, "sudo"), 0o755|os.ModeSetuid), os.Chown(dir, 1234, 1234),
		os.Chown(filepath.Join(dir, SpecFile), 1234, 1234), os.Chown(filepath.Join(dir, aliveFile), 1234, 1234),
	); err != nil {
		t.Fatal(err)
	}
	i := launch(t, setpriv, "--reuid=1234", "--clear-groups", filepath.Join(dir, "init"))
	if mine, err := i.Run(t.Context(), dir); err != nil || !mine {
		t.Fatal(mine, err)
	}
	e := finish(t, dir)
	left, err := os.ReadFile(filepath.Join(dir, "pid"))
	if err != nil {
		t.Fatal(err)
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(left)))
	if err = errors.Join(err, unix.Kill(pid, unix.SIGKILL)); err != nil {
		t.Errorf("what is left does not run: %v", err)
	}
	if _, text := readAll(t, dir, 0); e.Code != 4 || !strings.Contains(text, "still running") {
		t.Errorf("exit %+v, log %q", e, text)
	}
	if err := i.End(); err != nil {
		t.Error(err)
	}
}
