//go:build e2e

package zones

import (
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/base/launch"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

// patience is how long an event may take on a starved machine.
const patience = 2 * time.Minute

// proc is one process of the cluster, which can be killed and started again.
type proc struct {
	*launch.Process // of the latest start

	host *host
	args []string
	env  []string
	log  string

	dockerKind launch.Engine
}

// start starts the process; ready waits for what it says then.
func (p *proc) start(t testing.TB) {
	t.Helper()
	cmd := p.host.command(p.args[0], p.args[1:]...)
	cmd.Env, cmd.Dir = p.env, filepath.Dir(p.log)
	p.dockerKind.Wrap(cmd)
	started, err := launch.Start(cmd, p.log)
	if err != nil {
		t.Fatal(err)
	}
	p.Process = started
	t.Cleanup(func() {
		if err := started.Crash(); err != nil {
			t.Error(err)
		}
	})
}

// ready waits for the line with which the process says that it is, and reads it.
func (p *proc) ready(t testing.TB, into any) {
	t.Helper()
	if err := p.Ready(patience, into); err != nil {
		t.Fatal(err)
	}
}

func (p *proc) over() bool { return p.Process != nil && p.Exited() }

// signal is kill(2); a process that is gone is an error of the test's.
func (p *proc) signal(t testing.TB, s syscall.Signal) {
	t.Helper()
	if err := p.Signal(s); err != nil {
		t.Fatalf("cannot signal %s: %v", p.host.name, err)
	}
}

// ended waits for the process' own end and returns its exit code.
func (p *proc) ended(t testing.TB) int {
	t.Helper()
	code, err := p.Wait(patience)
	if err != nil {
		t.Fatal(err)
	}
	return code
}

// until waits until ok is true, and fails the test when it never is.
func until(t testing.TB, what string, ok func() bool) {
	t.Helper()
	testkit.Within(t, patience, what, ok)
}

// tail is the end of a file.
func tail(path string) string { return launch.Tail(path, 6000) }
