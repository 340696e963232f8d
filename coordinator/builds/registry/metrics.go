package registry

import "github.com/slipway-ci/slipway/shared/base/metric"

type metrics struct {
	requests    metric.Counter
	collections metric.Counter
}

func newMetrics(g *Registry) *metrics {
	set := g.cfg.Metrics
	m := &metrics{
		requests:    set.Counter("slipway_registry_requests_total", "Registry requests, by operation and result.", "operation", "result"),
		collections: set.Counter("slipway_registry_collections_total", "Garbage collections of a tenant's images, by result.", "result"),
	}
	for _, operation := range []string{"pull", "push", "delete"} {
		for _, result := range []string{"ok", "not_found", "refused", "quota", "error"} {
			m.requests.Begin(operation, result)
		}
	}
	m.collections.Begin("ok")
	m.collections.Begin("error")
	used := metric.NewGauge("slipway_registry_used_bytes", "Size of a tenant's images, as this coordinator last measured it.", "tenant")
	quota := metric.NewGauge("slipway_registry_quota_bytes", "Image quota of a tenant.", "tenant")
	set.Read(func(report metric.Report) {
		for _, t := range g.cfg.Source.View().Tenants() {
			if bytes := g.account(g.space(t, "")).reported.Load(); bytes > 0 {
				report(used, float64(bytes), string(t.ID))
				report(quota, float64(g.Quota(t)), string(t.ID))
			}
		}
	})
	return m
}
