package state

import (
	"slices"

	"github.com/slipway-ci/slipway/coordinator/cluster/historylimit"
	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/shared/service"
)

// instancesOf returns the instances that should be running a release.
func (v *View) instancesOf(s *service.Service, release string) (list []*service.Instance) {
	for i := range s.Instances {
		in := &s.Instances[i]
		if d := v.Deployment(s.Key, in.Deployment); d != nil && d.Release == release && !in.Task && in.Want == service.WantRun {
			list = append(list, in)
		}
	}
	return list
}

// Idle reports whether a key runs its current release as containers, of which none has been healthy.
func (v *View) Idle(k service.Key) bool {
	s := v.Service(k)
	if s == nil {
		return false
	}
	d := v.Deployment(k, s.Current)
	return d != nil && d.Config.Workflow == "" &&
		!slices.ContainsFunc(v.instancesOf(s, d.Release), func(in *service.Instance) bool { return in.HealthySince != 0 && provesHealth(d, in) })
}

// addVerified records the verification of the release that a key runs.
func (x *tx) addVerified(k service.Key, s *promotion.Stage, release string) {
	idle := x.t.level.Level >= gatesLevel && x.view().Idle(k)
	s.Verified = latest(historylimit.Rows(keptReleases), s.Verified, promotion.Verified{Release: release, At: x.stamp.Wall, Idle: idle})
}

// trackSoak pauses the soak time of a service's current release while it has no healthy
// instance, and restarts it if an instance has crashed since old, which may be nil.
func (x *tx) trackSoak(old, s *service.Service) {
	if x.t.level.Level < gatesLevel || s == nil || s.Key.Sandbox != "" {
		return
	}
	v, now := x.view(), x.stamp.Wall
	d := v.Deployment(s.Key, s.Current)
	if d == nil || d.Config.Workflow != "" {
		return
	}
	record, verified := v.Pipeline(s.Key.Service).Stages[s.Key.Environment].Verification(d.Release)
	if !verified || !record.Until.IsZero() {
		return
	}
	instances := v.instancesOf(s, d.Release)
	restarts := old != nil && slices.ContainsFunc(instances, func(in *service.Instance) bool { return crashed(old.Instance(in.ID), in) })
	healthy := slices.ContainsFunc(instances, func(in *service.Instance) bool { return in.Healthy() && provesHealth(d, in) })
	paused := !record.Paused.IsZero()
	if !restarts && healthy != paused {
		return
	}
	switch {
	case restarts:
		record.At, record.Crashed = now, true
	case paused && v.Level() >= clockLevel && record.Paused.After(now): // the length of the pause is unknown
		record.At = now
	case paused:
		record.At = record.At.Add(now.Sub(record.Paused))
	}
	if record.Paused = now; healthy {
		record.Paused, record.Idle = noTime, false
	}
	x.editStage(s.Key, func(stage *promotion.Stage) {
		stage.Verified[slices.IndexFunc(stage.Verified, func(o promotion.Verified) bool { return o.Release == d.Release })] = record
	})
}

// crashed reports whether an instance's container has ended between two reports. The agent
// also restarts a container that stays unhealthy.
func crashed(was, now *service.Instance) bool {
	return was != nil && now.Status.Restarts > was.Status.Restarts
}
