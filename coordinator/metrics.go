package coordinator

import (
	"context"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/cluster/metrics"
	"github.com/slipway-ci/slipway/coordinator/fleet/dispatch"
	"github.com/slipway-ci/slipway/coordinator/hosting/servicemetrics"
	"github.com/slipway-ci/slipway/coordinator/runs/traces"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/metric"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/otlp"
	"github.com/slipway-ci/slipway/shared/service"
)

// wireMetrics creates the metrics and the trace exporter. It needs the vault and the submitter.
func (c *coordinator) wireMetrics() {
	c.metricSet = metric.New()
	c.loops = reconcile.NewMonitor(c.metricSet, c.cfg.Log)
	c.serviceMetrics = servicemetrics.NewExporter(c.metricSet, c.store, c.dispatch)
	c.traces = traces.New(traces.Config{
		Receiver: otlp.Receiver{Endpoint: c.cfg.OTLPEndpoint, Headers: c.cfg.OTLPHeaders},
		Store:    c.store, Proposer: c.node, WebURL: c.publicURL, Metrics: c.metricSet, Log: c.cfg.Log,
		Archived: func(ctx context.Context, tenant ci.TenantID, id ci.RunID) (*ci.Run, error) {
			return c.archive.Archive.Run(ctx, tenant, id)
		},
	})
	c.metrics = metrics.New(metrics.Config{
		Set: c.metricSet, Source: c.store, Now: c.node.Now, Raft: c.raftMetrics, MissingKeys: c.vault.MissingKeys, StoreProblem: c.health.Problem,
		Backlog: c.countBacklog, Host: c.hostReport, Clocks: c.compareClocks, MemoryWarnings: c.submit.MemoryWarnings,
		HostWarnings: func(v *state.View) map[ci.AgentID][]string { return c.api.HostWarnings(v) }, // c.api is created later
	})
}

func (c *coordinator) countBacklog(count func(queue string, code ci.WaitCode, steps int)) {
	for wait, steps := range c.sched.Backlog() {
		count(wait.Queue, wait.Code, steps)
	}
}

// countedStepSecrets counts the releases of secrets to steps.
type countedStepSecrets struct {
	source  dispatch.CredentialSource
	metrics *metrics.Metrics
}

func (c countedStepSecrets) Release(ctx context.Context, v *state.View, r *ci.Run, s *ci.Step, at *ci.Attempt) (*ci.Credentials, error) {
	credentials, err := c.source.Release(ctx, v, r, s, at)
	c.metrics.SecretsReleased(metrics.ToStep, err)
	return credentials, err
}

// countedInstanceSecrets counts the releases of secrets to service instances.
type countedInstanceSecrets struct {
	dispatch.InstanceSecrets
	metrics *metrics.Metrics
}

func (c countedInstanceSecrets) DeploymentCredentials(ctx context.Context, v *state.View, d *service.Deployment) (*ci.Credentials, error) {
	credentials, err := c.InstanceSecrets.DeploymentCredentials(ctx, v, d)
	c.metrics.SecretsReleased(metrics.ToInstance, err)
	return credentials, err
}
