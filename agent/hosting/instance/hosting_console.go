package instance

import (
	"context"

	"github.com/slipway-ci/slipway/agent/runs/relay"
	"github.com/slipway-ci/slipway/shared/service"
)

// console serves logs and exec.
type console struct {
	m        *Manager
	sessions relay.Table
}

// Console answers a request about logs or a command.
func (m *Manager) Console(ctx context.Context, req *service.ConsoleRequest) (*service.ConsoleResponse, error) {
	if err := m.awaitReady(ctx); err != nil {
		return nil, err
	}
	c := m.console
	switch {
	case req.Logs != nil && req.Logs.Access:
		return c.accessLog(req)
	case req.Logs != nil:
		return c.logs(ctx, req)
	case req.Forward != nil:
		return &service.ConsoleResponse{}, c.forward(ctx, req)
	case req.Exec != nil:
		return &service.ConsoleResponse{}, c.exec(ctx, req)
	}
	return c.sessions.Serve(ctx, req)
}
