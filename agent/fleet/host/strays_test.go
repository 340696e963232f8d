package host

import (
	"bufio"
	"crypto/rand"
	"os/exec"
	"syscall"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

// What helped an agent that was killed ends, with what it has started, also where it does not
// want to; others stay.
func TestEndStrays(t *testing.T) {
	t.Parallel()
	agent := ci.AgentID(rand.Text())
	start := func(mark, script string) *exec.Cmd {
		t.Helper()
		cmd := exec.Command("sh", "-c", script)
		cmd.Env = append(cmd.Environ(), mark)
		cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
		out, err := cmd.StdoutPipe()
		if err == nil {
			err = cmd.Start()
		}
		if err != nil {
			t.Fatal(err)
		}
		if _, err := bufio.NewReader(out).ReadString('\n'); err != nil {
			t.Fatal(err)
		}
		return cmd
	}
	const up = "sleep 600 & echo up; wait"
	helper, stubborn := start(Mark(agent), up), start(Mark(agent), "trap '' TERM; "+up+"; "+up)
	other := start(Mark(agent+"2"), up)
	defer func() { _ = syscall.Kill(-other.Process.Pid, syscall.SIGKILL); _ = other.Wait() }()
	if err := EndStrays(t.Context(), agent); err != nil {
		t.Fatal(err)
	}
	for _, cmd := range []*exec.Cmd{helper, stubborn} {
		if err := cmd.Wait(); err == nil {
			t.Errorf("%v has ended by itself", cmd.Args)
		}
	}
	if left, err := strays(agent); err != nil || len(left) != 0 {
		t.Errorf("%v, %v still run", left, err)
	}
	if left, err := strays(agent + "2"); err != nil || len(left) != 2 {
		t.Errorf("of another agent run %v, %v; want two", left, err)
	}
}
