package session

import (
	"context"
	"net/http"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
)

// checkRelease returns a ci.Unsupported error if a coordinator is older than 0.8.0, and a ci.Unavailable one if it does
// not respond. Run then tries another coordinator, so the agent connects by itself once one is upgraded.
//
// No message of the protocol names a coordinator's release. checkRelease therefore calls a path that 0.8.0 has added.
// Older releases take an unknown path for a call between coordinators, and refuse it with a Connect error in JSON. The
// path's own handler refuses in plain text.
func (s *Session) checkRelease(ctx context.Context, conn *connection) error {
	if _, ok := s.supported.Load(conn.addr); ok {
		return nil
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+conn.addr+orders.LocalImages.Path(), nil)
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	res, err := conn.http.Do(req)
	if err != nil {
		return ci.Errorf(ci.Unavailable, "%w", err)
	}
	defer res.Body.Close()
	if res.StatusCode == http.StatusForbidden && res.Header.Get("Content-Type") == "application/json" {
		return ci.Errorf(ci.Unsupported, "coordinator %s is older than 0.8.0, and this agent runs slipway %s; %s", conn.addr, s.cfg.Agent.Version, ci.UpgradeRemedy)
	}
	s.supported.Store(conn.addr, true)
	return nil
}

// watchRelease ends a connection to a coordinator that is too old. A resumed session needs it, because it does not
// register. The check waits for a leader, so it must not delay the other tasks of the connection.
func (s *Session) watchRelease(ctx context.Context, conn *connection) error {
	err := s.checkRelease(ctx, conn)
	if ci.KindOf(err) == ci.Unsupported {
		return err
	}
	<-ctx.Done() // the heartbeats report a coordinator that does not respond
	return nil
}
