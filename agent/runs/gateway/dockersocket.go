package gateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"

	"github.com/slipway-ci/slipway/agent/builds/dockerproxy"
	"github.com/slipway-ci/slipway/agent/runs/connquota"
	"github.com/slipway-ci/slipway/shared/ci"
)

// maxConns limits the open connections from one step to the engine, and from one container to the S3
// endpoint. It is more than any client needs, but low enough to protect the host's other steps.
const maxConns = 1000

// dockerEndpoint is one attempt's Docker socket.
type dockerEndpoint struct {
	listener  *net.UnixListener
	proxy     *dockerproxy.Proxy
	inherited bool // another gateway served it before
	private   bool // it leads to a private engine
	debug     bool // it leads a debug run to the host's engine
	stop      context.CancelFunc
	done      chan struct{}
	err       error // result of Serve; set before done is closed
}

// images returns the attempt's images, or nil if the list may be incomplete.
func (d *dockerEndpoint) images() dockerproxy.Images {
	if d.inherited {
		return nil
	}
	return d.proxy.Images()
}

// close aborts all streams on the socket and waits for its requests to finish. If it returns an error, some
// may still be in progress.
func (d *dockerEndpoint) close() error {
	d.stop()
	<-d.done
	return d.err
}

// releaseImages removes a debug run's containers, which would keep its images from being deleted.
func (d *dockerEndpoint) releaseImages(ctx context.Context) {
	if !d.debug {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, closeTimeout)
	defer cancel()
	_ = d.proxy.End(ctx, 0) // it logs a failure, and the agent removes the containers too
}

// undoImages reverts what the debug runs and tries among the ended attempts did to the host's images.
func (s *Server) undoImages(ctx context.Context, ended func(ci.AttemptID) bool) {
	s.mu.Lock()
	engine := s.setup.Engine
	s.mu.Unlock()
	err := s.undo.Undo(context.WithoutCancel(ctx), engine, ended)
	if err != nil {
		s.cfg.Log.Warn("cannot restore the images that a debug run or a try has changed; retrying when the next step ends", "error", err)
	}
}

// openDocker serves an attempt's Docker socket, using the listener lent by the agent if there is one. The
// caller holds mu.
func (s *Server) openDocker(attempt ci.AttemptID, path string, d Docker) (*dockerEndpoint, error) {
	inherited := !missing(path) // also true if the agent died too and has no listener to lend
	isDebug := d.Debug && d.Private == nil
	isTry := d.Try && d.Private == nil
	var undone ci.AttemptID
	if isDebug || isTry {
		undone = attempt
	}
	var claims *dockerproxy.Claims
	if d.Private == nil { // a private engine has one attempt
		claims = &s.claims
	}
	p, err := dockerproxy.New(dockerproxy.Config{
		Host: cmp.Or(d.Engine, s.setup.Engine), Private: d.Private, Job: d.Job, Try: isTry, Undo: s.undo, Debug: undone,
		Labels: d.Labels, CgroupParent: d.Cgroup, Socket: path, Log: s.cfg.Log, Interrupted: inherited,
		Paths: d.Paths, StepHost: s.setup.Engine, Names: d.Names, Claims: claims,
	})
	if err != nil {
		return nil, err
	}
	l := s.lent[attempt]
	delete(s.lent, attempt)
	if l == nil {
		l, err = unixListener(path)
	}
	if err != nil {
		return nil, ci.Errorf(ci.Unavailable, "cannot open the Docker socket of a step: %w", err)
	}
	limit := connquota.Config{
		Most: maxConns, Type: "application/json", Text: `{"message":"slipway: the step has too many connections to the Docker engine open"}`, Log: s.cfg.Log,
	}
	ctx, stop := context.WithCancel(context.Background()) //nolint:forbidigo // the socket outlives this call and closes with its attempt
	ep := &dockerEndpoint{listener: l, proxy: p, inherited: inherited, private: d.Private != nil, debug: isDebug, stop: stop, done: make(chan struct{})}
	ok := s.tasks.Go("Docker socket "+path, func(taskCtx context.Context) {
		defer close(ep.done)
		defer context.AfterFunc(taskCtx, stop)()
		if ep.err = p.Serve(ctx, connquota.Listener(l, limit)); ep.err != nil {
			s.cfg.Log.Warn("a step's Docker socket stopped serving", "socket", path, "error", ep.err)
		}
	})
	if !ok {
		stop()
		return nil, errors.Join(errStopping, l.Close())
	}
	if d.Lease != "" {
		s.tasks.Go("lease of "+path, func(ctx context.Context) { s.fence(ctx, ep.done, p, d.Lease) })
	}
	return ep, nil
}

// unixListener opens a socket that any user in a container can connect to. The runtime directory's mode keeps
// out other users of the host.
func unixListener(path string) (*net.UnixListener, error) {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("cannot replace a socket: %w", err)
	}
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		return nil, err
	}
	// The file is mounted into the step and must remain for the next gateway to serve.
	l.SetUnlinkOnClose(false)
	if err := os.Chmod(path, 0o666); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}
