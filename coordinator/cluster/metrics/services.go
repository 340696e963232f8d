package metrics

import (
	"cmp"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/metric"
	"github.com/slipway-ci/slipway/shared/service"
)

var (
	environments    = metric.NewGauge("slipway_environment_info", "1 for each environment, with its tier.", "environment", "tier")
	services        = metric.NewGauge("slipway_services", "Services that should have instances, by health.", "tenant", "environment", "health")
	instances       = metric.NewGauge("slipway_service_instances", "Desired and healthy instances of services.", "tenant", "environment", "state")
	sandboxes       = metric.NewGauge("slipway_sandboxes", "Deployed sandboxes of pull requests.", "tenant", "environment")
	rollouts        = metric.NewGauge("slipway_rollouts", "Deployments in progress.", "tenant", "environment")
	oldestRollout   = metric.NewGauge("slipway_rollout_oldest_seconds", "Age of the oldest deployment in progress.", "tenant", "environment")
	promotions      = metric.NewGauge("slipway_promotions", "Promotions that have not ended, by state.", "tenant", "environment", "state")
	oldestPromotion = metric.NewGauge("slipway_promotion_oldest_seconds", "Time since the oldest promotion in a state was requested, or started if it has.", "tenant", "environment", "state")
	holds           = metric.NewGauge("slipway_pipeline_holds", "Services whose automatic promotion is on hold.", "tenant", "environment")
)

// hosting counts sandboxes separately: a pull request that breaks its own is no operator's concern.
func hosting(v *state.View, t totals) {
	for _, e := range v.Environments() {
		t.add(environments, 1, e.Name, string(e.Tier))
	}
	for _, s := range v.Services() {
		tenant, env := string(s.Tenant), s.Key.Environment
		if s.Key.Sandbox != "" {
			t.add(sandboxes, one(s.Key.Resource() == ""), tenant, env)
			continue
		}
		t.add(rollouts, one(s.Target != 0), tenant, env)
		if d := v.Deployment(s.Key, s.Target); d != nil {
			t.oldest(oldestRollout, time.Since(d.StartedAt), tenant, env)
		}
		desired, healthy := 0, v.HealthyInstances(s)
		if d := v.Deployment(s.Key, s.Current); d != nil && !s.Removing {
			desired = s.Replicas(d)
		}
		t.add(instances, float64(desired), tenant, env, "desired")
		t.add(instances, float64(healthy), tenant, env, "healthy")
		t.add(services, one(desired > 0 && healthy >= desired), tenant, env, "healthy")
		t.add(services, one(healthy > 0 && healthy < desired), tenant, env, "degraded")
		t.add(services, one(healthy == 0 && desired > 0), tenant, env, "down")
	}
}

func pipelines(v *state.View, t totals) {
	for _, p := range v.OpenPromotions() {
		if p.Key.Sandbox == "" {
			labels := []string{string(p.Tenant), p.Key.Environment, string(p.State)}
			t.add(promotions, 1, labels...)
			t.oldest(oldestPromotion, time.Since(cmp.Or(p.StartedAt, p.CreatedAt)), labels...)
		}
	}
	for _, p := range v.Pipelines() {
		for env, stage := range p.Stages {
			t.add(holds, one(stage.Hold != ""), string(p.Tenant), env)
		}
	}
}

// outcomes counts the deployments and promotions that end. The state has no events for
// them, so it reads the retained history of each service that changes.
type outcomes struct {
	deployments, rollbacks, promotions metric.Counter
	began                              time.Time
	// counted has the rows of each history that are in the counters.
	counted map[service.Key]map[historyRow]bool
}

type historyRow struct{ deployment, promotion string }

func newOutcomes(s *metric.Set, began time.Time) *outcomes {
	return &outcomes{
		began: began, counted: map[service.Key]map[historyRow]bool{},
		deployments: s.Counter("slipway_deployments_total", "Deployments that ended, by outcome.", "tenant", "environment", "outcome"),
		rollbacks:   s.Counter("slipway_rollbacks_total", "Rollbacks that succeeded, automatic or manual.", "tenant", "environment"),
		promotions:  s.Counter("slipway_promotions_total", "Promotions that ended, by outcome.", "tenant", "environment", "outcome"),
	}
}

func (o *outcomes) update(v *state.View, c state.Changes) {
	keys := c.Services
	if c.All {
		keys = nil
		for _, s := range v.Services() {
			keys = append(keys, s.Key)
		}
	}
	for _, k := range keys {
		if k.Sandbox == "" {
			o.count(v, k)
		}
	}
}

func (o *outcomes) count(v *state.View, k service.Key) {
	counted := map[historyRow]bool{}
	isNew := func(row historyRow, finished time.Time) bool {
		if finished.Before(o.began) { // also if it has not finished
			return false
		}
		counted[row] = true
		return !o.counted[k][row]
	}
	if s := v.Service(k); s != nil { // so that alerts see the first failure as an increase
		o.deployments.Begin(string(s.Tenant), k.Environment, string(service.PhaseFailed))
		o.rollbacks.Begin(string(s.Tenant), k.Environment)
		o.promotions.Begin(string(s.Tenant), k.Environment, string(promotion.RollbackFailed))
	}
	for _, d := range v.Deployments(k) {
		if !isNew(historyRow{deployment: d.ID}, d.FinishedAt) {
			continue
		}
		o.deployments.Add(string(d.Tenant), k.Environment, string(d.Phase))
		if d.Kind == service.KindRollback && d.Phase == service.PhaseSucceeded {
			o.rollbacks.Add(string(d.Tenant), k.Environment)
		}
	}
	for _, p := range v.Promotions(k) {
		if isNew(historyRow{promotion: p.ID}, p.FinishedAt) {
			o.promotions.Add(string(p.Tenant), k.Environment, string(p.State))
		}
	}
	if o.counted[k] = counted; len(counted) == 0 {
		delete(o.counted, k)
	}
}
