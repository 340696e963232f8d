package gateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"

	"github.com/slipway-ci/slipway/agent/gateway/connquota"
	"github.com/slipway-ci/slipway/agent/gateway/dockerproxy"
	"github.com/slipway-ci/slipway/shared/ci"
)

// maxConns is how many connections one step may have open to the engine, and one
// container to the S3 endpoint: more than any client needs, and few enough that
// the other steps of the host do not notice.
const maxConns = 1000

// dockerDoor is one attempt's Docker socket.
type dockerDoor struct {
	listener *net.UnixListener
	proxy    *dockerproxy.Proxy
	late     bool // another gateway served it before
	private  bool // it leads to a private engine
	stop     context.CancelFunc
	done     chan struct{}
	err      error // of serving it; set before done is closed
}

// images are those of the attempt, nil where not all are known.
func (d *dockerDoor) images() dockerproxy.Images {
	if d.late {
		return nil
	}
	return d.proxy.Images()
}

// close cuts every stream through the socket and returns once nothing comes
// through it any more; after an error something may.
func (d *dockerDoor) close() error {
	d.stop()
	<-d.done
	return d.err
}

// openDocker serves an attempt's Docker socket, the one that was lent for it or a
// new one; the caller holds mu.
func (s *Server) openDocker(attempt ci.AttemptID, path string, d Docker) (*dockerDoor, error) {
	late := !missing(path) // also where the agent has died too, and lends nothing
	p, err := dockerproxy.New(dockerproxy.Config{
		Host: cmp.Or(d.Engine, s.setup.Engine), Private: d.Private, Job: d.Job,
		Labels: d.Labels, CgroupParent: d.Cgroup, Socket: path, Log: s.cfg.Log, Interrupted: late,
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
	ctx, stop := context.WithCancel(context.Background()) //nolint:forbidigo // a socket lives until its attempt is over, beyond the call that opens it
	door := &dockerDoor{listener: l, proxy: p, late: late, private: d.Private != nil, stop: stop, done: make(chan struct{})}
	ok := s.tasks.Go("Docker socket "+path, func(own context.Context) {
		defer close(door.done)
		defer context.AfterFunc(own, stop)()
		if door.err = p.Serve(ctx, connquota.Listener(l, limit)); door.err != nil {
			s.cfg.Log.Warn("the Docker socket of a step ended", "socket", path, "error", door.err)
		}
	})
	if !ok {
		stop()
		return nil, errors.Join(errStopping, l.Close())
	}
	if d.Lease != "" {
		s.tasks.Go("lease of "+path, func(ctx context.Context) { s.fence(ctx, door.done, p, d.Lease) })
	}
	return door, nil
}

// unixListener opens a socket that every user of an image may connect to. The
// folder for sockets keeps other users of the host out.
func unixListener(path string) (*net.UnixListener, error) {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("cannot replace a socket: %w", err)
	}
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		return nil, err
	}
	// The file is mounted, and known by its path: the next gateway serves it on.
	l.SetUnlinkOnClose(false)
	if err := os.Chmod(path, 0o666); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}
