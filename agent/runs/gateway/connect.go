package gateway

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/ci"
)

// maxHelloTimeouts is the number of consecutive Hello timeouts after which a gateway is killed. They add up
// to a minute, to allow for a host that was paused or is swapping.
const maxHelloTimeouts = 3

// connect finds or starts the gateway and restores its state. It returns the attempts that it reopened.
func (l *Link) connect(ctx context.Context) (Control, []ci.AttemptID, error) {
	c, err := l.ensureGateway(ctx)
	if err != nil {
		return nil, nil, err
	}
	opened, err := l.restore(ctx, c)
	if client, ok := c.(*Client); ok && err != nil {
		client.Disconnect()
	}
	return c, opened, err
}

// restore configures the gateway, closes unknown attempts and reopens those that the link holds.
func (l *Link) restore(ctx context.Context, c Control) (opened []ci.AttemptID, err error) {
	l.mu.Lock()
	setup, known, again := l.setup, slices.Collect(maps.Keys(l.held)), []Attempt{}
	for _, a := range l.held {
		if a != nil {
			again = append(again, *a)
		}
	}
	l.mu.Unlock()
	if l.cfg.Command != nil {
		setup.Env = awsEnv()
	}
	addrs, err := c.Configure(ctx, setup)
	if err != nil {
		return nil, fmt.Errorf("cannot set up the step gateway: %w", err)
	}
	l.mu.Lock()
	l.addrs = addrs
	l.mu.Unlock()
	for executor, host := range setup.Hosts {
		if addrs[executor] == "" {
			l.cfg.Log.Warn("steps have no S3 endpoint: their network is not this host's, as that of a rootless Docker engine", "executor", executor, "host", host)
		}
	}
	if err := c.Keep(ctx, known); err != nil {
		if errors.Is(err, errNoResponse) {
			return nil, err
		}
		l.cfg.Log.Warn("cannot clean up earlier attempts at the step gateway", "error", err)
	}
	for _, a := range again {
		if err := l.lend(ctx, c, a.ID()); err != nil {
			return nil, err
		}
		switch _, err := c.Open(ctx, a); {
		case errors.Is(err, errNoResponse):
			return nil, err
		case err != nil:
			l.cfg.Log.Error("cannot reopen the endpoints of a running step", "attempt", a.ID(), "error", err)
		}
		opened = append(opened, a.ID())
	}
	return opened, nil
}

// lend passes an attempt's Docker listener from the previous gateway to the new one.
func (l *Link) lend(ctx context.Context, c Control, attempt ci.AttemptID) error {
	client, ok := c.(*Client)
	if !ok {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock() // Close must not close the descriptor meanwhile
	fd, ok := l.sockets[attempt]
	if !ok {
		return nil
	}
	return client.Lend(ctx, attempt, fd)
}

// ensureGateway finds or starts a gateway with this binary's protocol version.
func (l *Link) ensureGateway(ctx context.Context) (Control, error) {
	if l.cfg.Command == nil {
		if l.server != nil {
			return l.server, nil
		}
		var err error
		l.server, err = NewServer(l.cfg.Config)
		return l.server, err
	}
	c := NewClient(l.socket)
	hello, err := l.handshake(ctx, c)
	if err == nil && hello.Protocol != Protocol {
		err = ci.Errorf(ci.Conflict, "cannot use the gateway at %s: it uses protocol %d, and this binary uses %d", l.socket, hello.Protocol, Protocol)
		if l.drained() { // the protocol mismatch rules out calling Stop
			err = errors.Join(err, l.kill(ctx))
		}
	}
	if err != nil {
		c.Disconnect()
		return nil, err
	}
	return c, nil
}

// handshake calls Hello, starting a gateway if none is listening. It replaces a gateway that accepts
// connections but never responds, which would otherwise block all new steps on this host.
func (l *Link) handshake(ctx context.Context, c *Client) (Hello, error) {
	helloCtx, cancel := context.WithTimeout(ctx, l.helloTimeout)
	hello, err := c.Hello(helloCtx)
	cancel()
	switch {
	case !errors.Is(err, errNoResponse) || ctx.Err() != nil:
		l.missedHellos = 0
		return hello, err
	case errors.Is(err, context.DeadlineExceeded):
		if l.missedHellos++; l.missedHellos < maxHelloTimeouts {
			return Hello{}, err
		}
		l.cfg.Log.Error("killing the unresponsive step gateway: requests in flight are lost, and step endpoints are reopened")
		if err := l.kill(ctx); err != nil {
			return Hello{}, err
		}
	}
	l.missedHellos = 0
	for launched := false; ; launched = true {
		err := pollUntil(ctx, startTimeout, func() bool { return isListening(l.socket) || l.child.exited() })
		// The child may have exited because another gateway is already serving the socket.
		if err == nil && isListening(l.socket) {
			return c.Hello(ctx)
		}
		if err != nil || launched {
			break
		}
		if l.child, err = launch(l.cfg.Command, l.cfg.Dir, l.socket); err != nil {
			return Hello{}, err
		}
	}
	return Hello{}, ci.Errorf(ci.Unavailable, "the step gateway did not start; see %s", filepath.Join(l.cfg.Dir, logName))
}

// kill kills the process that listens on the control socket.
func (l *Link) kill(ctx context.Context) error {
	pid, err := listenerPID(l.socket)
	if pid == 0 || err != nil {
		return err
	}
	p, err := os.FindProcess(pid)
	if err != nil {
		return fmt.Errorf("cannot stop the step gateway: %w", err)
	}
	defer func() { _ = p.Release() }()
	// Check again while holding the process handle, in case the PID was reused.
	if again, err := listenerPID(l.socket); again != pid || err != nil {
		return err
	}
	if err := p.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("cannot stop the step gateway: %w", err)
	}
	if err := pollUntil(ctx, exitTimeout, func() bool { return !isListening(l.socket) }); err != nil {
		return ci.Errorf(ci.Unavailable, "cannot stop the step gateway: process %d is still running after SIGKILL", pid)
	}
	return nil
}

// listenerPID returns the PID of the process that listens on socket, or 0 if there is none.
func listenerPID(socket string) (pid int, err error) {
	c, err := net.DialTimeout("unix", socket, time.Second)
	if err != nil {
		return 0, nil //nolint:nilerr // no process is listening
	}
	defer c.Close()
	raw, err := c.(*net.UnixConn).SyscallConn()
	if err != nil {
		return 0, err
	}
	var peer *unix.Ucred
	ctl := raw.Control(func(fd uintptr) { peer, err = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) })
	switch {
	case ctl != nil || err != nil:
		return 0, errors.Join(ctl, err)
	case peer.Pid <= 1 || int(peer.Pid) == os.Getpid(): // 0 means another PID namespace
		return 0, ci.Errorf(ci.Internal, "cannot tell which process listens on %s", socket)
	}
	return int(peer.Pid), nil
}
