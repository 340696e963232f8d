package proxy

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/shared/base/dirlock"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/retry"
)

const (
	startTimeout = 30 * time.Second
	// retireLinger and retireLimit bound how long a replaced process keeps idle and busy connections.
	retireLinger = 5 * time.Second
	retireLimit  = time.Hour
	// stopLimit is how long open requests may take when the proxy is stopped.
	stopLimit  = time.Second
	checkEvery = time.Second
)

// process is a server and its control socket.
type process struct {
	*server
	control *net.UnixListener
	stop    context.CancelFunc
	retired chan struct{}
	retire  func()
}

// Serve runs the proxy whose directory a Client has prepared. If a proxy runs there
// already, Serve takes over its ports without refusing a connection. It returns when
// ctx ends, a Client stops it, a successor has replaced it or the directory is deleted.
func Serve(ctx context.Context, dir string, log *slog.Logger) (err error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	p := &process{stop: stop, retired: make(chan struct{})}
	p.retire = sync.OnceFunc(func() { close(p.retired) })
	err = p.takeOver(ctx, dir, log)
	if p.server != nil {
		defer func() { err = errors.Join(err, p.close()) }()
	}
	if p.control != nil {
		defer p.control.Close()
	}
	if err != nil {
		return err
	}
	log.Info("the proxy is serving", "pid", os.Getpid(), "http", p.ports.HTTP, "https", p.ports.HTTPS, "mesh", p.ports.Mesh)
	p.tasks.Go("control", p.serveControl)
	p.tasks.Go("directory", func(ctx context.Context) {
		_ = lifecycle.Every(ctx, checkEvery, func() {
			if _, err := os.Stat(filepath.Join(dir, setupFile)); errors.Is(err, fs.ErrNotExist) {
				stop()
			}
		})
	})
	select {
	case <-p.retired:
		log.Info("a new proxy has taken over; finishing open connections", "pid", os.Getpid())
		_ = p.control.Close()
		limit, cancel := context.WithTimeout(ctx, retireLimit)
		defer cancel()
		p.finish(limit, retireLinger)
	case <-ctx.Done():
		limit, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopLimit)
		defer cancel()
		p.finish(limit, 0)
	}
	return nil
}

// takeOver starts the server, with the listeners of the running proxy if there is one.
// That proxy keeps serving if takeOver fails.
func (p *process) takeOver(ctx context.Context, dir string, log *slog.Logger) (err error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	var lock *dirlock.Lock
	_ = poll(ctx, 20*time.Millisecond, func() bool {
		lock, err = dirlock.Take(filepath.Join(dir, startLock))
		return !errors.Is(err, dirlock.ErrHeld)
	})
	if err != nil {
		return fmt.Errorf("cannot start the proxy in %s: %w", dir, err)
	}
	defer func() { _ = lock.Release() }()
	if p.server, err = newServer(ctx, dir, log); err != nil {
		return err
	}
	var inherited map[string]*net.TCPListener
	old, err := dialControl(ctx, dir)
	if err == nil {
		defer old.Close()
		inherited, err = receiveListeners(old)
	}
	if err != nil && !notRunning(err) {
		return fmt.Errorf("cannot take over from the running proxy: %w", err)
	}
	if err := p.start(ctx, inherited); err != nil {
		return err
	}
	if p.control, err = listenControl(dir); err != nil {
		return fmt.Errorf("cannot open the proxy's control socket: %w", err)
	}
	if old != nil && old.send(request{Op: opRetire}, nil) == nil {
		_, _ = old.receive(&reply{}) // from here on it accepts no connections
	}
	return nil
}

func receiveListeners(old *controlConn) (map[string]*net.TCPListener, error) {
	listeners := map[string]*net.TCPListener{}
	if err := old.send(request{Op: opHandover}, nil); err != nil {
		return nil, err
	}
	for {
		var r reply
		file, err := old.receive(&r)
		if err != nil || file == nil {
			return listeners, err
		}
		l, err := net.FileListener(file)
		_ = file.Close()
		if err != nil {
			return listeners, err
		}
		listeners[r.Listener] = l.(*net.TCPListener)
	}
}

// listenControl replaces the control socket atomically, so that an agent always finds one of the two processes.
func listenControl(dir string) (l *net.UnixListener, err error) {
	const temporary = socketFile + ".new"
	_ = os.Remove(filepath.Join(dir, temporary))
	err = withShortPath(dir, temporary, func(addr *net.UnixAddr) error {
		l, err = net.ListenUnix(addr.Net, addr)
		return err
	})
	if err != nil {
		return nil, err
	}
	l.SetUnlinkOnClose(false)
	return l, os.Rename(filepath.Join(dir, temporary), filepath.Join(dir, socketFile))
}

func (p *process) serveControl(ctx context.Context) {
	for {
		conn, err := p.control.AcceptUnix()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			retry.Pause(ctx, acceptPause)
		} else if !p.tasks.Go("request", func(ctx context.Context) { p.answer(ctx, newControlConn(ctx, conn)) }) {
			_ = conn.Close()
		}
	}
}

func (p *process) answer(ctx context.Context, conn *controlConn) {
	defer conn.Close()
	var req request
	_, err := conn.receive(&req)
	if err != nil {
		return
	}
	var r reply
	switch req.Op {
	case opStatus:
		r.Status = &status{Setup: p.setup, Ports: p.ports, Fingerprint: p.identity.fingerprint}
	case opReload:
		err = p.reload(ctx)
		r.Warnings = p.warnings()
		r.Warnings = r.Warnings[:min(len(r.Warnings), maxWarnings)]
	case opCredentials:
		err = p.reloadCredentials()
	case opDrain:
		err = p.drain(ctx, conn, req)
	case opStop:
		p.stop()
		fallthrough
	case opWatch:
		_, _ = conn.receive(&req)
		return
	case opHandover:
		err = p.handOver(conn)
	default:
		err = fmt.Errorf("the proxy does not know the request %q", req.Op)
	}
	if err != nil {
		r.Error = err.Error()
	}
	_ = conn.send(r, nil)
	if req.Op == opHandover && err == nil {
		p.retire()
	}
}

// drain waits for an instance until the agent hangs up.
func (p *process) drain(ctx context.Context, conn *controlConn, req request) error {
	in := p.routes.Load().instances[req.Instance]
	if in == nil {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	p.tasks.Go("hang-up", func(context.Context) {
		_, _ = conn.receive(&request{})
		cancel()
	})
	return in.drain(ctx)
}

func (p *process) handOver(conn *controlConn) error {
	_ = conn.SetDeadline(time.Now().Add(startTimeout))
	var err error
	p.mu.Lock()
	for address, l := range p.listeners {
		err = errors.Join(err, conn.send(reply{Listener: address}, l))
	}
	p.mu.Unlock()
	if err != nil {
		return err
	}
	if err := conn.send(reply{}, nil); err != nil {
		return err
	}
	if _, err := conn.receive(&request{}); err != nil {
		return err // the successor has failed
	}
	p.stopAccepting()
	return nil
}
