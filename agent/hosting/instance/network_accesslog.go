package instance

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/agent/hosting/metricstore"
	"github.com/slipway-ci/slipway/agent/identity/mask"
	"github.com/slipway-ci/slipway/agent/network/proxy/table"
	"github.com/slipway-ci/slipway/agent/runs/relay"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/service"
)

// accessLog returns the recent lines of a service's access log and, for a follower, opens its session.
func (c *console) accessLog(req *service.ConsoleRequest) (*service.ConsoleResponse, error) {
	lines, reader, err := metricstore.Store(c.m.cfg.MetricsDir).ReadAccess(req.Key, req.Tenant, req.Logs.Tail, c.accessFilter(req))
	if err != nil {
		return nil, fmt.Errorf("cannot read the access log: %w", err)
	}
	res := &service.ConsoleResponse{Lines: lines, Matched: len(lines)+len(c.m.matching(req, req.Logs.Instance)) > 0}
	if !req.Logs.Follow {
		reader.Close()
		return res, nil
	}
	s, fresh, err := c.sessions.Open(req)
	if err == nil && fresh {
		err = s.Run(c.m.tasks, func(ctx context.Context) error { return followAccess(ctx, s, reader) })
	}
	if err != nil || !fresh {
		reader.Close()
	}
	return res, err
}

func followAccess(ctx context.Context, s *relay.Session, reader *metricstore.AccessReader) error {
	defer reader.Close()
	for retry.Pause(ctx, followInterval) {
		lines, err := reader.Next()
		if err != nil {
			return err
		}
		for _, line := range lines {
			if err := s.PushLine(ctx, &line); err != nil {
				return err
			}
		}
	}
	return nil
}

// accessFilter masks the secrets of the service's instances on this host, because the path of a webhook
// can be one. It searches afterwards, so that a search cannot guess a secret.
func (c *console) accessFilter(req *service.ConsoleRequest) func(*service.LogLine) bool {
	q, matches := req.Logs, req.Logs.Matcher()
	var maskers map[table.Labels]*mask.Masker
	var listed time.Time
	return func(line *service.LogLine) bool {
		if !line.At.After(q.Since) || !strings.HasSuffix(string(line.Instance), q.Instance) || !q.SelectsProcess(line.Process) {
			return false
		}
		if time.Since(listed) >= followInterval { // a follower outlasts instances
			maskers, listed = map[table.Labels]*mask.Masker{}, time.Now()
			for _, w := range c.m.matching(req, "") {
				if w.snapshot().Secrets != nil {
					maskers[w.labels()] = w.currentMasker()
				}
			}
		}
		for _, masker := range maskers {
			line.Text = masker.String(line.Text)
		}
		return matches(line)
	}
}
