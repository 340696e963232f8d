package hostprobe

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/network/hostnet"
)

const (
	defaultInterval = time.Minute
	defaultTimeout  = 30 * time.Second
	// minPause keeps a burst of failing steps from running the command without a break.
	minPause = time.Second
	// maxOutput is how many bytes of the output's end are kept.
	maxOutput = 4 << 10
	// killWait is how long the command's processes may take to disappear and close their output.
	killWait = time.Second
)

// CommandConfig describes the operator's health command.
type CommandConfig struct {
	Script   string        // for /bin/sh -c; empty always passes
	Interval time.Duration // default 1 minute
	Timeout  time.Duration // default 30 s
	Env      []string      // the complete environment
	Changed  func()        // called when Status changes between pending, passing and failing
	Log      *slog.Logger
}

// Command runs the operator's health command, one run at a time.
type Command struct {
	cfg     CommandConfig
	trigger chan struct{} // capacity 1
	first   chan struct{} // closed once there is a result

	mu      sync.Mutex
	pending bool
	fault   error
}

// NewCommand returns a command that has not run yet.
func NewCommand(cfg CommandConfig) *Command {
	cfg.Interval = cmp.Or(cfg.Interval, defaultInterval)
	cfg.Timeout = cmp.Or(cfg.Timeout, defaultTimeout)
	return &Command{cfg: cfg, trigger: make(chan struct{}, 1), first: make(chan struct{}), pending: cfg.Script != ""}
}

// AwaitFirst waits until the command has a result. It fails only when ctx ends.
func (c *Command) AwaitFirst(ctx context.Context) error {
	if c.cfg.Script == "" {
		return nil
	}
	select {
	case <-c.first:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Status returns whether the first run is still to finish, and the latest run's failure.
func (c *Command) Status() (pending bool, fault error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.pending, c.fault
}

// Trigger requests a run before the interval has passed. It does not block.
func (c *Command) Trigger() {
	select {
	case c.trigger <- struct{}{}:
	default: // a run is due already
	}
}

// Run runs the command immediately, and then repeatedly until ctx ends.
func (c *Command) Run(ctx context.Context) error {
	if c.cfg.Script == "" {
		return nil
	}
	for {
		exited := c.runOnce(ctx)
		due := time.After(c.cfg.Interval)
		select {
		case <-exited: // a process that hangs in the kernel gets no successor
		case <-ctx.Done():
		}
		if !retry.Pause(ctx, min(minPause, c.cfg.Interval)) {
			return nil
		}
		select {
		case <-due:
		case <-c.trigger:
		case <-ctx.Done():
			return nil
		}
	}
}

// Probe runs the command once, and returns its failure. Run must not be running.
func (c *Command) Probe(ctx context.Context) error {
	c.runOnce(ctx)
	_, fault := c.Status()
	return fault
}

// runOnce records the result of one run. The channel is closed when its process has exited.
func (c *Command) runOnce(ctx context.Context) <-chan struct{} {
	limited, cancel := context.WithTimeout(ctx, c.cfg.Timeout)
	defer cancel()
	var output tail
	var err error
	exited := make(chan struct{})
	lifecycle.Detach(func() {
		defer close(exited)
		err = c.execute(limited, &output)
	})
	var failure string
	select {
	case <-exited:
		if err != nil {
			failure = "failed (" + err.Error() + ")"
		}
	case <-limited.Done():
		failure = "was stopped"
		select {
		case <-exited:
		case <-time.After(killWait):
		}
	}
	if failure != "" && limited.Err() != nil {
		failure = fmt.Sprintf("timed out after %s", c.cfg.Timeout)
	}
	if ctx.Err() == nil {
		c.record(failure, output.lastLine())
	}
	return exited
}

func (c *Command) execute(ctx context.Context, output *tail) error {
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", c.cfg.Script)
	cmd.Env = c.cfg.Env
	cmd.Stdout = output
	cmd.Stderr = output
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = killWait
	err := cmd.Run()
	if cmd.Process != nil {
		_ = cmd.Cancel() // background processes would pile up; usually there are none
	}
	if errors.Is(err, exec.ErrWaitDelay) {
		return nil // it exited with 0, and a background process holds its output open
	}
	return err
}

func (c *Command) record(failure, lastLine string) {
	var fault error
	if failure != "" {
		fault = errors.New(strings.TrimSuffix("health_command "+failure+": "+lastLine, ": "))
	}
	c.mu.Lock()
	first := c.pending
	flipped := (fault == nil) != (c.fault == nil)
	c.pending = false
	c.fault = fault
	c.mu.Unlock()
	if first {
		close(c.first)
	}
	if first || flipped {
		c.cfg.Changed()
	}
	switch {
	case flipped && fault != nil:
		c.cfg.Log.Error("this agent takes no steps until its health command passes", "error", fault)
	case flipped:
		c.cfg.Log.Info("the health command passes again")
	}
}

// tail keeps the last maxOutput bytes that are written to it.
type tail struct {
	mu   sync.Mutex
	data []byte
}

func (t *tail) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.data = append(t.data, p...)
	t.data = t.data[max(0, len(t.data)-maxOutput):]
	return len(p), nil
}

// lastLine returns the last line that is not blank.
func (t *tail) lastLine() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	text := strings.TrimSpace(hostnet.Current().Redact(string(t.data)))
	return Line(text[strings.LastIndexAny(text, "\r\n")+1:])
}
