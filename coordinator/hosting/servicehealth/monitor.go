package servicehealth

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// checkEvery is how often a service is checked during an episode. A healthy one is checked only when it changes.
const checkEvery = 5 * time.Second

// Monitor announces the outages and recoveries of services. It runs on the leader.
type Monitor struct {
	Store    *state.Store
	Proposer state.Proposer
	Now      func() ci.ClusterTime
}

// term is what the loop knows during one term of leadership.
type term struct {
	*Monitor
	queue    *reconcile.Queue[service.Key]
	episodes map[service.Key]*episode // of the one worker
	away     map[ci.AgentID]bool      // of enqueue
}

// Run monitors services until ctx ends.
func (m *Monitor) Run(ctx context.Context, loops *reconcile.Monitor) error {
	w := m.Store.Watch()
	defer w.Close()
	t := &term{Monitor: m, episodes: map[service.Key]*episode{}, away: map[ci.AgentID]bool{}}
	t.queue = reconcile.New(reconcile.Config[service.Key]{
		Name: "health", Warning: "cannot record the health of a service",
		Changed: w.C(), Enqueue: func() { t.enqueue(w.Changed()) },
		Reconcile: t.reconcile,
	})
	return t.queue.Run(ctx, loops)
}

func (t *term) enqueue(c state.Changes) {
	v := t.Store.View()
	var services []*service.Service
	if c.All {
		clear(t.away)
		services = v.Services()
	}
	for _, id := range c.Agents {
		a := v.Agent(id)
		away := a == nil || a.Away()
		if was, known := t.away[id]; !known || was != away {
			services = append(services, v.ServicesOn(id)...)
		}
		t.away[id] = away
		if a == nil {
			delete(t.away, id)
		}
	}
	keys := c.Services
	for _, s := range services {
		keys = append(keys, s.Key)
	}
	for _, k := range keys {
		if k.Sandbox == "" {
			t.queue.Add(k)
			t.queue.Add(k.Owner())
		}
	}
}

func (t *term) reconcile(ctx context.Context, k service.Key) (reconcile.Result, error) {
	v, now := t.Store.View(), t.Now()
	s := v.Service(k)
	if s == nil || s.Current == 0 || s.Removing {
		delete(t.episodes, k)
		return reconcile.Done, nil
	}
	e := cmp.Or(t.episodes[k], &episode{at: now})
	t.episodes[k] = e
	outage, message := outageOf(v, s)
	announce := e.observe(now, outage, s.Reported)
	if announce == service.OutageNone && s.Failing != nil { // healthy instances are no recovery while requests fail
		announce = s.Reported.Outage
	}
	if announce != s.Reported.Outage {
		op := &state.RecordHealth{Key: k, Outage: announce, Message: ci.Cut(message, ci.MaxEventMessage)}
		_, err := t.Proposer.Propose(ctx, state.Command{Actor: ci.System, Op: op})
		return reconcile.After(checkEvery), err
	}
	if announce == service.OutageNone && e.settled() {
		delete(t.episodes, k)
		return reconcile.Done, nil
	}
	return reconcile.After(checkEvery), nil
}

// databaseOutage does not count the time for which a move, an upgrade or a repair has stopped a database.
func databaseOutage(v *state.View, s *service.Service) (service.Outage, string) {
	switch {
	case v.HealthyInstances(s) > 0:
		return service.OutageNone, ""
	case state.DataOf(v).Hold(s.Key) != "":
		return s.Reported.Outage, ""
	}
	return service.OutageDown, DatabaseProblem(v, s.Key)
}

// outageOf returns the outage that a service has now, and describes its health.
func outageOf(v *state.View, s *service.Service) (service.Outage, string) {
	if s.Key.Resource() != "" {
		return databaseOutage(v, s)
	}
	status := Of(v, s)
	healthy, replicas := v.HealthyInstances(s), s.Replicas(v.Deployment(s.Key, s.Current))
	count := fmt.Sprintf("%d of %d instances are healthy", healthy, replicas)
	switch {
	case status.State == Down, status.State == Degraded:
		return service.Outage(status.State), cmp.Or(status.Message, count)
	case status.State == Stopped:
		return service.OutageNone, "it was scaled to 0"
	case status.State != Deploying:
		return service.OutageNone, count
	case healthy == 0 && replicas > 0:
		return service.OutageDown, cmp.Or(status.Message, count)
	case s.Reported.Outage != service.OutageNone && (healthy < replicas || s.Reported.Outage == service.OutageDegraded):
		return service.OutageDegraded, count // a rollout neither begins nor ends a degradation
	}
	return service.OutageNone, count
}
