// Package launch starts and stops the server processes of end-to-end tests and benchmarks.
package launch

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
)

// pollInterval is short because benchmarks measure the time until a server is ready.
const pollInterval = 2 * time.Millisecond

// Process is one start of a server.
type Process struct {
	cmd    *exec.Cmd
	log    string
	stdout string
	exited chan struct{}
}

// Start starts cmd. It appends standard error to the file log, and replaces log+".out" with
// standard output. These are files, not pipes, because a server's children may outlive it.
func Start(cmd *exec.Cmd, log string) (*Process, error) {
	p := &Process{cmd: cmd, log: log, stdout: log + ".out", exited: make(chan struct{})}
	stderr, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer stderr.Close()
	_ = os.Remove(p.stdout) // children of an earlier start may still write to the old file
	stdout, err := os.Create(p.stdout)
	if err != nil {
		return nil, err
	}
	defer stdout.Close()
	cmd.Stdout, cmd.Stderr = stdout, stderr
	cmd.Env = append(cmd.Environ(), "SLIPWAY_TEST_OFFLINE=1") // the image mirror must not contact Docker Hub
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("cannot start %s: %w", cmd.Path, err)
	}
	lifecycle.NewTasks(context.Background()).Go("wait for "+cmd.Path, func(context.Context) {
		_ = cmd.Wait() // Wait and Stop return the exit code
		close(p.exited)
	})
	return p, nil
}

// PID returns the process ID.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Exited reports whether the process has exited.
func (p *Process) Exited() bool {
	select {
	case <-p.exited:
		return true
	default:
		return false
	}
}

// Stdout returns what the process has written to standard output.
func (p *Process) Stdout() []byte {
	text, _ := os.ReadFile(p.stdout) // Start created it
	return text
}

// Ready waits for the line that a server prints when it is ready, and decodes it as JSON.
// It fails with the end of the log if the process exits or the timeout passes first.
func (p *Process) Ready(timeout time.Duration, into any) error {
	deadline, tick := time.After(timeout), time.Tick(pollInterval)
	for {
		if p.Exited() {
			return p.errorf("ended with %v before it was ready", p.cmd.ProcessState)
		}
		if line, _, complete := bytes.Cut(p.Stdout(), []byte("\n")); complete {
			if err := json.Unmarshal(line, into); err != nil {
				return p.errorf("printed %q: %v", line, err)
			}
			return nil
		}
		select {
		case <-tick:
		case <-deadline:
			return p.errorf("was not ready within %s", timeout)
		}
	}
}

// Signal sends a signal. It returns os.ErrProcessDone if the process has exited.
func (p *Process) Signal(sig os.Signal) error { return p.cmd.Process.Signal(sig) }

// Wait waits for the process to exit and returns its exit code, which is -1 after a signal.
// When the timeout passes, it kills the process and returns an error.
func (p *Process) Wait(timeout time.Duration) (int, error) {
	select {
	case <-p.exited:
		return p.cmd.ProcessState.ExitCode(), nil
	case <-time.After(timeout):
		p.Kill()
		return -1, p.errorf("did not exit within %s", timeout)
	}
}

// Stop sends a signal, unless the process has exited, and then waits like Wait.
func (p *Process) Stop(sig os.Signal, timeout time.Duration) (int, error) {
	if err := p.Signal(sig); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return -1, p.errorf("cannot be signaled: %v", err)
	}
	return p.Wait(timeout)
}

// Kill kills the process, unless it has exited, and waits for it.
func (p *Process) Kill() {
	_ = p.cmd.Process.Kill()
	<-p.exited
}

func (p *Process) errorf(format string, args ...any) error {
	return fmt.Errorf("%v %s\n%s", p.cmd.Args, fmt.Sprintf(format, args...), Tail(p.log, 6000))
}

// Tail returns the last n bytes of a log, or the reason why it cannot be read.
func Tail(log string, n int) string {
	text, err := os.ReadFile(log)
	if err != nil {
		return err.Error()
	}
	return string(text[max(0, len(text)-n):])
}

// crash also matches the logged stack of a panic that the server recovered from.
var crash = regexp.MustCompile(`(?m)^(panic: |fatal error: |.*runtime/panic\.go:)`)

// Crash returns an error with the first panic in the server's log, or nil. A restart or a retry could otherwise hide it.
func (p *Process) Crash() error {
	text, _ := os.ReadFile(p.log) // a test may have removed the server's directory
	at := crash.FindIndex(text)
	if at == nil {
		return nil
	}
	return fmt.Errorf("%v crashed:\n%.6000s", p.cmd.Args, text[at[0]:])
}
