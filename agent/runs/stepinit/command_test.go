package stepinit

import (
	"os/exec"
	"path/filepath"
	"testing"
)

// A binary that calls MaybeMain is an init under the names that containers give it.
func TestBinaryIsItsOwnInit(t *testing.T) {
	t.Parallel()
	env := filepath.Join(t.TempDir(), "env")
	if err := WriteEnv(env, []string{"CODE=7"}); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{ContainerPath, "/slipway-init", "/data/slipway-init-0123"} {
		cmd := exec.Command("/proc/self/exe", Pid1{EnvFile: env, Argv: []string{"/bin/sh", "-c", "exit $CODE"}}.Args()...)
		cmd.Args[0] = name
		if out, _ := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != 7 {
			t.Errorf("as %s: %v\n%s", name, cmd.ProcessState, out)
		}
	}
}
