package proxy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
)

// ProcessName is the proxy's name in the process list. It differs from the
// binary's, so that `killall slipway` does not interrupt services.
const ProcessName = "proxy"

// launcher starts proxies: as detached processes, or inside this one if there is no command.
type launcher struct {
	cfg      *Config
	dir      string
	tasks    *lifecycle.Tasks
	children []int // not reaped yet
}

// launch starts a proxy. The function it returns reports why that proxy has exited, or nil while it runs.
func (l *launcher) launch(ctx context.Context) (exited func() error, err error) {
	if l.cfg.Command == nil {
		return l.launchInside(ctx), nil
	}
	path := filepath.Join(l.dir, logFile)
	log, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	null, err := os.Open(os.DevNull)
	if err != nil {
		return nil, err
	}
	defer null.Close()
	argv := append(slices.Clone(l.cfg.Command), "--dir", l.dir)
	if argv[0] == "/proc/self/exe" {
		argv[0] = ProcessName
	}
	// The agent's memory limit and its systemd socket are not the proxy's.
	env := slices.DeleteFunc(os.Environ(), func(kv string) bool {
		return strings.HasPrefix(kv, "GOMEMLIMIT=") || strings.HasPrefix(kv, "NOTIFY_SOCKET=")
	})
	p, err := os.StartProcess(l.cfg.Command[0], argv, &os.ProcAttr{
		Dir: "/", Env: env, Files: []*os.File{null, log, log}, Sys: &syscall.SysProcAttr{Setsid: true},
	})
	if err != nil {
		return nil, err
	}
	pid := p.Pid
	l.children = append(l.children, pid)
	return func() error {
		if l.reap(); slices.Contains(l.children, pid) {
			return nil
		}
		data, _ := os.ReadFile(path)
		data = bytes.TrimSpace(data)
		return fmt.Errorf("it exited (see %s): %s", path, data[bytes.LastIndexByte(data, '\n')+1:])
	}, p.Release()
}

func (l *launcher) launchInside(ctx context.Context) (exited func() error) {
	if l.tasks == nil {
		l.tasks = lifecycle.NewTasks(context.WithoutCancel(ctx))
	}
	result := make(chan error, 1)
	l.tasks.Go("proxy", func(ctx context.Context) {
		err := Serve(ctx, l.dir, l.cfg.Log)
		if err == nil {
			err = errors.New("it was stopped")
		}
		result <- err
	})
	return func() error {
		select {
		case err := <-result:
			return err
		default:
			return nil
		}
	}
}

// reap collects the child processes that have exited.
func (l *launcher) reap() {
	l.children = slices.DeleteFunc(l.children, func(pid int) bool {
		got, err := unix.Wait4(pid, nil, unix.WNOHANG, nil)
		return got == pid || errors.Is(err, unix.ECHILD)
	})
}

// close ends the proxies inside this process. Detached ones keep running.
func (l *launcher) close() error {
	if l.tasks == nil {
		return nil
	}
	return l.tasks.Stop()
}
