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

	"github.com/slipway-ci/slipway/shared/base/dirlock"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
)

const socketName = "control.sock"

// Life configures when a gateway process exits by itself. Zero fields use the defaults.
type Life struct {
	Alone time.Duration // idle timeout without an agent or attempts; default 60 s
	Look  time.Duration // interval between checks of the exit conditions; default 2 s
}

// RunProcess runs a gateway process. It serves Control on socket until one of these happens:
//
//   - Stop is called or ctx ends.
//   - No attempt is open, and no agent has called for life.Alone.
//   - The agent's data directory or the socket is missing in two consecutive checks, even if attempts are
//     open.
//
// The socket must be in the gateway's home, directly under cfg.RuntimeDir. Both directories are private to
// the current user.
func RunProcess(ctx context.Context, cfg Config, socket string, life Life) error {
	f := layout{cfg.RuntimeDir, filepath.Dir(socket), cfg.Dir}
	if filepath.Dir(f.home) != f.runtime || socket != f.socket() {
		return ci.Errorf(ci.Invalid, "cannot serve at %s: it is not in a subdirectory of %s", socket, cfg.RuntimeDir)
	}
	lock, err := dirlock.Take(f.lockPath())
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
	httpServer := &http.Server{Handler: h, ReadHeaderTimeout: 10 * time.Second, MaxHeaderBytes: 16 << 10}
	ctx, end := context.WithCancel(ctx)
	defer end()
	var g lifecycle.Group
	g.Add("control", func(taskCtx context.Context) error {
		defer context.AfterFunc(taskCtx, func() { _ = httpServer.Close() })()
		if err := httpServer.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			return err
		}
		return nil
	})
	g.Add("life", func(taskCtx context.Context) error {
		defer end()
		awaitExitCondition(taskCtx, cfg, socket, life, h)
		finishResponses(taskCtx, httpServer)
		return nil
	})
	err = g.Run(ctx)
	return errors.Join(err, server.Shutdown())
}

// finishResponses gives the response to Stop time to be sent.
func finishResponses(ctx context.Context, httpServer *http.Server) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	_ = httpServer.Shutdown(ctx) // it is closed afterwards in any case
}

// awaitExitCondition returns when the process should exit; see RunProcess.
func awaitExitCondition(ctx context.Context, cfg Config, socket string, life Life, h *handler) {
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
		if h.idleTime() >= life.Alone && h.server.Stop(ctx) == nil {
			cfg.Log.Info("the gateway is exiting, because no agent or attempt uses it")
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

// isListening reports whether a process is listening on socket.
func isListening(socket string) bool {
	c, err := net.DialTimeout("unix", socket, time.Second)
	if err != nil {
		return false
	}
	_ = c.Close()
	return true
}

// processName differs from the binary's name, so that `killall slipway` spares the gateway. Running steps
// would otherwise lose access to the engine.
const processName = "gate"

// Detach closes all inherited descriptors except the standard streams, so that the gateway does not hold its
// parent's files and locks. Inherited descriptors are those without FD_CLOEXEC, which Go sets on everything
// it opens.
func Detach() error {
	_ = os.WriteFile("/proc/self/comm", []byte(processName), 0) // the name would otherwise be "exe"
	open, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		return fmt.Errorf("cannot list inherited file descriptors: %w", err)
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
