package servicehealth

import (
	"context"
	"log/slog"
	"time"

	"github.com/slipway-ci/slipway/coordinator/hosting/servicemetrics"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/hosting/telemetry"
	"github.com/slipway-ci/slipway/shared/service"
)

// pollEvery is how often each host is asked for the requests of its services.
const pollEvery = 10 * time.Second

// Requests decides from the hosts' metrics which services are failing. It runs on the leader.
type Requests struct {
	Store    *state.Store
	Proposer state.Proposer
	Orders   orders.Sender
	Now      func() ci.ClusterTime
	Log      *slog.Logger
}

// Run judges the requests of all services until ctx ends.
func (r *Requests) Run(ctx context.Context) error {
	var cursors map[ci.AgentID]int64
	var known map[service.Key]*traffic
	return lifecycle.Every(ctx, pollEvery, func() {
		var replies []servicemetrics.Reply
		replies, cursors = servicemetrics.Since(ctx, r.Orders, r.Store.View(), cursors)
		known = r.judgeAll(ctx, known, replies)
	})
}

// judgeAll adds the replies to the known traffic, stores the verdicts that change, and returns the traffic of the remaining services.
func (r *Requests) judgeAll(ctx context.Context, known map[service.Key]*traffic, replies []servicemetrics.Reply) map[service.Key]*traffic {
	v, now := r.Store.View(), r.Now()
	samples := samplesByService(v, replies)
	remaining := map[service.Key]*traffic{}
	for _, s := range v.Services() {
		if s.Current == 0 || s.Removing || s.Key.Resource() != "" {
			continue
		}
		t := known[s.Key]
		if t == nil {
			t = &traffic{}
		}
		remaining[s.Key] = t
		found, changed := observeRequests(v, s, t, now, samples[s.Key])
		if !changed {
			continue
		}
		op := &state.RecordRequests{Key: s.Key, Percent: found.percent, Deployment: s.Current, Message: found.why}
		_, err := r.Proposer.Propose(ctx, state.Command{Actor: ci.System, Op: op})
		if err == nil {
			t.updated = now
		} else if ctx.Err() == nil {
			r.Log.WarnContext(ctx, "cannot record whether a service is failing; trying again", "service", s.Key.String(), "error", err)
		}
	}
	return remaining
}

func samplesByService(v *state.View, replies []servicemetrics.Reply) map[service.Key][]telemetry.Sample {
	samples := map[service.Key][]telemetry.Sample{}
	for _, reply := range replies {
		for _, sample := range reply.Answer.Totals {
			s := v.Service(sample.Key)
			if s != nil && s.Tenant == sample.Tenant {
				samples[s.Key] = append(samples[s.Key], sample)
			}
		}
	}
	return samples
}

// observeRequests is traffic.judge for a service that can answer. The errors of one that cannot have their own state and events.
func observeRequests(v *state.View, s *service.Service, t *traffic, now ci.ClusterTime, samples []telemetry.Sample) (finding, bool) {
	if v.HealthyInstances(s) == 0 {
		t.restart(now, s.Current)
		stopped := s.Replicas(v.Deployment(s.Key, s.Current)) == 0
		return finding{why: "it was scaled to 0"}, stopped && s.Failing != nil
	}
	if t.deployment != s.Current {
		t.restart(now, s.Current)
	}
	t.add(now, samples)
	otherRelease := s.Failing != nil && failingRequests(v, s) == nil
	return t.judge(now, s.Failing, otherRelease)
}
