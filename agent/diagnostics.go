package agent

import (
	"context"
	"time"

	"github.com/slipway-ci/slipway/shared/base/metric"
	"github.com/slipway-ci/slipway/shared/cluster/diagnostics"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/network/hostnet"
)

// hideCredentials keeps the keys of the bucket and the proxy out of reports. The former can change between incarnations.
func (a *agent) hideCredentials() {
	a.diagnostics.Hide(a.cfg.Bucket.AccessKey, a.cfg.Bucket.SecretKey)
	a.diagnostics.Hide(hostnet.Current().Secrets()...)
}

func (o orderHandler) report(ctx context.Context, _ orders.None) (diagnostics.Report, error) {
	return o.diagnostics.Collect(ctx, diagnostics.Sources{Status: o.status, Metrics: metric.New().Handler()}), nil
}

// status names each field of an attempt, because others, such as its note, come from the step.
func (o orderHandler) status(context.Context) (any, error) {
	attempts := []map[string]any{}
	for _, p := range o.sup.Progress() {
		attempts = append(attempts, map[string]any{"id": p.Attempt, "fence": p.Fence, "state": p.State.String(), "started_at": p.StartedAt})
	}
	self := o.describe()
	return map[string]any{
		"time": time.Now().UTC(), "started_at": o.previous.startedAt.UTC(), "name": self.Name, "refuses": o.refusalReason(),
		"queues": self.Queues, "tags": self.Tags, "executors": self.Executors, "capabilities": self.Capabilities,
		"slots": self.Slots, "capacity": self.Capacity, "disk_free": o.health.disk.Free(),
		"coordinators": o.knownCoordinators(), "attempts": attempts,
	}, nil
}
