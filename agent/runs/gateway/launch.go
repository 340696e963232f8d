package gateway

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	logName = "gate.log"
	// maxLog is the size in bytes above which the gateway's log is truncated.
	maxLog = 4 << 20
	// startTimeout is how long a new gateway may take to start listening.
	startTimeout = 20 * time.Second
	startPoll    = 3 * time.Millisecond
	exitTimeout  = 5 * time.Second
)

// process is a gateway that this agent has started.
type process struct {
	os *os.Process
}

// launch starts command as a gateway in its own session. The gateway outlives the agent, so it shares none of
// the agent's open files.
func launch(command []string, agentDir, socket string) (*process, error) {
	log, err := os.OpenFile(filepath.Join(agentDir, logName), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return nil, fmt.Errorf("cannot open the gateway's log: %w", err)
	}
	defer log.Close()
	null, err := os.Open(os.DevNull)
	if err != nil {
		return nil, err
	}
	defer null.Close()
	argv := append(append([]string{}, command...), "--dir", agentDir, "--socket", socket)
	if command[0] == "/proc/self/exe" {
		argv[0] = processName
	}
	p, err := os.StartProcess(command[0], argv, &os.ProcAttr{
		Dir: "/", Env: gateEnv(), Files: []*os.File{null, log, log}, Sys: &syscall.SysProcAttr{Setsid: true},
	})
	if err != nil {
		return nil, ci.Errorf(ci.Unavailable, "cannot start the step gateway: %w", err)
	}
	return &process{p}, nil
}

// gateEnv returns the agent's environment with the gateway's own memory limit.
func gateEnv() []string {
	env := []string{"GOMEMLIMIT=128MiB"}
	for _, kv := range os.Environ() {
		if !strings.HasPrefix(kv, "GOMEMLIMIT=") {
			env = append(env, kv)
		}
	}
	return env
}

// exited reports whether the process has exited, and reaps it if so.
func (p *process) exited() bool {
	if p == nil || p.os == nil {
		return true
	}
	pid, err := unix.Wait4(p.os.Pid, nil, unix.WNOHANG, nil)
	if pid == 0 && err == nil || errors.Is(err, unix.EINTR) {
		return false
	}
	_ = p.os.Release()
	p.os = nil
	return true
}

// awaitExit waits up to exitTimeout for the process to exit.
func (p *process) awaitExit(ctx context.Context) {
	_ = pollUntil(ctx, exitTimeout, p.exited)
}

// pollUntil polls until ok returns true. It fails if ctx ends or limit elapses first.
func pollUntil(ctx context.Context, limit time.Duration, ok func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	tick := time.NewTicker(startPoll)
	defer tick.Stop()
	for !ok() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// BoundedLog writes to a log file and truncates it when it grows too large. Other writers may append to the
// same file.
type BoundedLog struct{ File *os.File }

// Write implements io.Writer.
func (b BoundedLog) Write(p []byte) (int, error) {
	if info, err := b.File.Stat(); err == nil && info.Mode().IsRegular() && info.Size() > maxLog {
		if err := b.File.Truncate(0); err == nil {
			_, _ = b.File.WriteString("older lines were dropped\n")
		}
	}
	return b.File.Write(p)
}

// NewLog returns the logger of a gateway process, which writes to standard error.
func NewLog() *slog.Logger {
	return slog.New(slog.NewTextHandler(BoundedLog{os.Stderr}, nil))
}
