package instance

import (
	"context"
	"io"
	"net"
	"net/netip"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/relay"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const forwardDialTimeout = 5 * time.Second

// forward connects a session to a port of an instance's container, once per session. The end of the
// instance's data is reported as the exit code 0, and input is accepted until the session is closed.
func (c *console) forward(ctx context.Context, req *service.ConsoleRequest) error {
	to := req.Forward
	if found := c.m.matching(req, string(to.Instance)); len(found) != 1 || found[0].id != to.Instance {
		return ci.FieldErrorf(ci.NotFound, "instance", "instance %s is not on this host", to.Instance)
	}
	// The address of a stopped container may belong to another one by now.
	state, err := c.m.engine.inspectID(ctx, req.Key, to.Instance)
	if err != nil {
		return ci.Errorf(ci.Internal, "cannot find the instance's address: %w", err)
	} else if !state.running || !state.ip.IsValid() {
		return ci.FieldErrorf(ci.Conflict, "instance", "instance %s is not running", to.Instance)
	}
	s, fresh, err := c.sessions.Open(req)
	if err != nil || !fresh {
		return err
	}
	conn, err := (&net.Dialer{Timeout: forwardDialTimeout}).DialContext(ctx, "tcp", netip.AddrPortFrom(state.ip, to.Port).String())
	if err != nil {
		s.Close()
		return ci.FieldErrorf(ci.Conflict, "port", "instance %s accepts no connection on port %d; the program must listen on 0.0.0.0: %v",
			to.Instance, to.Port, err)
	}
	s.SetInput(relay.Input{Conn: conn})
	err = s.Run(c.m.tasks, func(ctx context.Context) error {
		defer conn.Close()
		defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
		_, err := io.Copy(s.Output(ctx, false), conn)
		if err != nil {
			return err
		}
		s.Exit(0)
		<-ctx.Done()
		return nil
	})
	if err != nil {
		_ = conn.Close()
	}
	return err
}
