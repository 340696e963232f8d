package gateway

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/dirlock"
	"github.com/slipway-ci/slipway/shared/lifecycle"
)

const socketName = "control.sock"

// Life is how long a gateway's process waits before it ends by itself. The zero
// value has the usual times.
type Life struct {
	Alone time.Duration // without an agent and without attempts; default 60 s
	Look  time.Duration // between two looks at the agent's folder; default 2 s
}

// RunProcess is the gateway's process: it serves control at a socket until it is
// asked to stop, ctx ends, or nobody needs it any more:
//
//	no attempts, and no agent in touch for Alone  -> ends
//	the agent's folder, or the socket, is gone
//	at two looks                                  -> ends, whatever is open
//	attempts and no agent                         -> stays
//
// The socket lies in the gateway's own folder below cfg.RuntimeDir, and both are this
// user's alone.
func RunProcess(ctx context.Context, cfg Config, socket string, life Life) error {
	f := folders{cfg.RuntimeDir, filepath.Dir(socket), cfg.Dir}
	if filepath.Dir(f.home) != f.runtime || socket != f.socket() {
		return ci.Errorf(ci.Invalid, "cannot serve at %s: it is not in a subdirectory of %s", socket, cfg.RuntimeDir)
	}
	lock, err := dirlock.Take(f.lock())
	if err != nil {
		return ci.Errorf(ci.Conflict, "cannot start a gateway for %s: %w", cfg.Dir, err)
	}
	defer func() { _ = lock.Delete() }()
	server, err := newServer(cfg, f)
	if err != nil {
		return err
	}
	l, err := controlListener(socket)
	if err != nil {
		return errors.Join(err, server.Shutdown())
	}
	h := newHandler(server)
	front := &http.Server{Handler: h, ReadHeaderTimeout: 10 * time.Second, MaxHeaderBytes: 16 << 10}
	ctx, end := context.WithCancel(ctx)
	defer end()
	var g lifecycle.Group
	g.Add("control", func(own context.Context) error {
		defer context.AfterFunc(own, func() { _ = front.Close() })()
		if err := front.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			return err
		}
		return nil
	})
	g.Add("life", func(own context.Context) error {
		defer end()
		watchLife(own, cfg, socket, life, h)
		answerLast(own, front)
		return nil
	})
	err = g.Run(ctx)
	return errors.Join(err, server.Shutdown())
}

// answerLast lets the answer to Stop out.
func answerLast(ctx context.Context, front *http.Server) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	_ = front.Shutdown(ctx) // it is closed afterwards in any case
}

// watchLife returns once the process has no reason to go on.
func watchLife(ctx context.Context, cfg Config, socket string, life Life, h *handler) {
	if life.Alone == 0 {
		life.Alone = time.Minute
	}
	if life.Look == 0 {
		life.Look = 2 * time.Second
	}
	ticker := time.NewTicker(life.Look)
	defer ticker.Stop()
	for gone := 0; ; {
		select {
		case <-ctx.Done():
			return
		case <-h.server.Stopped():
			return
		case <-ticker.C:
		}
		if !missing(cfg.Dir) && !missing(socket) {
			gone = 0
		} else if gone++; gone == 2 {
			cfg.Log.Info("the gateway exits: the agent's directory or the control socket was removed")
			return
		}
		if h.alone() >= life.Alone && h.server.Stop(ctx) == nil {
			cfg.Log.Info("the gateway ends: there is no agent and no attempt")
			return
		}
	}
}

func missing(path string) bool {
	_, err := os.Stat(path)
	return errors.Is(err, fs.ErrNotExist)
}

func controlListener(socket string) (net.Listener, error) {
	if err := os.Remove(socket); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("cannot replace the gateway's socket: %w", err)
	}
	l, err := net.Listen("unix", socket)
	if err != nil {
		return nil, ci.Errorf(ci.Unavailable, "cannot open the gateway's socket: %w", err)
	}
	if err := os.Chmod(socket, 0o600); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

// answers tells whether a process listens on a socket.
func answers(socket string) bool {
	c, err := net.DialTimeout("unix", socket, time.Second)
	if err != nil {
		return false
	}
	_ = c.Close()
	return true
}

// processName is not the program's: who ends an agent by `killall slipway` does not mean the
// gateway, without which steps lose the engine.
const processName = "gate"

// Detach closes what the process has inherited beside its standard streams: what
// outlives its starter must not hold its starter's files and locks. What the
// process has opened itself is marked to be closed by exec; what came through
// exec cannot be.
func Detach() error {
	_ = os.WriteFile("/proc/self/comm", []byte(processName), 0) // it is called exe otherwise
	open, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		return fmt.Errorf("cannot look for inherited files: %w", err)
	}
	for _, entry := range open {
		var fd int
		if _, err := fmt.Sscan(entry.Name(), &fd); err != nil || fd < 3 {
			continue
		}
		if flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFD, 0); err == nil && flags&unix.FD_CLOEXEC == 0 {
			_ = unix.Close(fd)
		}
	}
	return nil
}
