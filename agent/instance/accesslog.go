package instance

import (
	"context"
	"fmt"

	"github.com/slipway-ci/slipway/agent/internal/metricstore"
	"github.com/slipway-ci/slipway/shared/service"
)

// accessLog returns the recent lines of a service's access log and, for a follower, opens its session.
func (c *console) accessLog(req *service.ConsoleRequest) (*service.ConsoleResponse, error) {
	lines, reader, err := metricstore.Store(c.m.cfg.MetricsDir).ReadAccess(req.Key, req.Tenant, *req.Logs)
	if err != nil {
		return nil, fmt.Errorf("cannot read the access log: %w", err)
	}
	res := &service.ConsoleResponse{Lines: c.masked(req, lines), Matched: len(lines)+len(c.m.matching(req, req.Logs.Instance)) > 0}
	if !req.Logs.Follow {
		reader.Close()
		return res, nil
	}
	s, fresh, err := c.open(req)
	if err == nil && fresh {
		err = c.run(s, func(ctx context.Context) error { return c.followAccess(ctx, s, req, reader) })
	}
	if err != nil || !fresh {
		reader.Close()
	}
	return res, err
}

func (c *console) followAccess(ctx context.Context, s *session, req *service.ConsoleRequest, reader *metricstore.AccessReader) error {
	defer reader.Close()
	for sleep(ctx, followInterval) {
		lines, err := reader.Next()
		if err != nil {
			return err
		}
		for _, line := range c.masked(req, lines) {
			if err := s.push(ctx, item{line: &line}); err != nil {
				return err
			}
		}
	}
	return nil
}

// masked hides the secrets of the service's instances on this host. The path of a webhook can be one.
func (c *console) masked(req *service.ConsoleRequest, lines []service.LogLine) []service.LogLine {
	for _, w := range c.m.matching(req, "") {
		masker := w.currentMasker()
		for i := range lines {
			lines[i].Text = masker.String(lines[i].Text)
		}
	}
	return lines
}
