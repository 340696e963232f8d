package state

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/cluster/historylimit"
	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func init() { addOp[RecordBuild](3) }

// maxDaySamples bounds the lead times and the recovery times of one day.
const maxDaySamples = 100

// editPipeline changes the delivery state of a service that has a release, and wakes its promotions.
func (x *tx) editPipeline(name string, change func(*promotion.Pipeline)) {
	v := x.view()
	p := new(*v.Pipeline(name))
	p.Tenant, p.Version = v.ServiceOwner(name), p.Version+1
	change(p)
	x.t.pipelines.put(name, p)
	for _, e := range v.Environments() {
		x.changes.touchService(service.Key{Environment: e.Name, Service: name})
	}
}

// editStage changes the delivery state of a key, unless it is a sandbox.
func (x *tx) editStage(k service.Key, change func(*promotion.Stage)) {
	if k.Sandbox != "" {
		return
	}
	x.editPipeline(k.Service, func(p *promotion.Pipeline) {
		stages, s := map[string]promotion.Stage{}, p.Stages[k.Environment]
		maps.Copy(stages, p.Stages)
		s.Verified = slices.Clone(s.Verified)
		change(&s)
		stages[k.Environment], p.Stages = s, stages
	})
}

// forgetStages drops what services were verified for in an environment that is removed.
func (x *tx) forgetStages(environment string) {
	for _, old := range x.view().Pipelines() {
		if _, ok := old.Stages[environment]; ok {
			x.announceUndeployed(ci.NotifyEnvironmentRemoved, service.Key{Environment: environment, Service: old.Service}, environment, "")
			x.editPipeline(old.Service, func(p *promotion.Pipeline) {
				p.Stages = maps.Clone(p.Stages)
				delete(p.Stages, environment)
			})
		}
	}
}

func (x *tx) editDay(k service.Key, at time.Time, change func(*promotion.Day)) {
	d := &promotion.Day{Key: k, Date: at.UTC().Format(time.DateOnly), Created: x.stamp.Cluster}
	if old, ok := x.t.days.get(dayKey(d)); ok {
		d = new(*old)
	}
	change(d)
	x.t.days.put(dayKey(d), d)
}

// latest appends to a copy of a list and keeps its last n elements.
func latest[T any](n int, list []T, more ...T) []T {
	list = slices.Concat(list, more)
	return list[max(len(list)-n, 0):]
}

// starting sets the hold that a rollback or the promotion of an older release implies.
func (x *tx) starting(p *promotion.Promotion) {
	v := x.view()
	switch s := v.Service(p.Key); {
	case p.Via == promotion.ViaRollback:
		why := fmt.Sprintf("%s rolled back to %s", p.By.Name, p.ReleaseName())
		if current := v.Deployment(p.Key, s.Current); current != nil && current.Release != p.Release {
			x.failed(p.Key, current.Release, why)
		} else {
			x.editStage(p.Key, func(s *promotion.Stage) { s.Hold = why })
		}
	case p.Older:
		x.editStage(p.Key, func(s *promotion.Stage) {
			s.Hold = fmt.Sprintf("%s promoted the older release %s", p.By.Name, p.ReleaseName())
		})
	}
}

// failed revokes a release's verification in an environment and holds automatic promotion there.
func (x *tx) failed(k service.Key, release, why string) {
	x.editStage(k, func(s *promotion.Stage) {
		s.Hold = why
		s.Verified = slices.DeleteFunc(s.Verified, func(v promotion.Verified) bool { return v.Release == release })
		x.countFailure(k, s)
	})
}

// countFailure counts the environment's latest change as a failure, once.
func (x *tx) countFailure(k service.Key, s *promotion.Stage) {
	if s.Live.IsZero() {
		return
	}
	x.editDay(k, s.Live, func(d *promotion.Day) { d.Failures++ })
	if s.Live = noTime; s.FailedAt.IsZero() {
		s.FailedAt = x.stamp.Wall
	}
}

func (x *tx) countRecovery(k service.Key, s *promotion.Stage) {
	if !s.FailedAt.IsZero() {
		x.editDay(k, x.stamp.Wall, func(d *promotion.Day) {
			d.Recoveries = latest(maxDaySamples, d.Recoveries, max(x.stamp.Wall.Sub(s.FailedAt), 0))
		})
		s.FailedAt = noTime
	}
}

// serves ends the soak time of all other releases, and continues that of the given one.
func (x *tx) serves(s *promotion.Stage, release string) {
	for i := range s.Verified {
		switch v := &s.Verified[i]; {
		case v.Release != release && v.Until.IsZero():
			v.Until = x.stamp.Wall
		case v.Release == release && !v.Until.IsZero():
			if !v.Paused.IsZero() {
				v.Paused = x.stamp.Wall.Add(-v.Until.Sub(v.Paused))
			}
			v.At, v.Until = x.stamp.Wall.Add(-v.Until.Sub(v.At)), noTime
		}
	}
}

// rolledOut records that a promotion's deployment has succeeded.
func (x *tx) rolledOut(p *promotion.Promotion) {
	if p.Via == promotion.ViaRollback {
		x.restored(p.Key, x.view().Deployment(p.Key, p.Deployment))
		return
	}
	x.editStage(p.Key, func(s *promotion.Stage) {
		x.serves(s, p.Release)
		s.Live = x.stamp.Wall
		x.editDay(p.Key, s.Live, func(d *promotion.Day) { d.Changes++ })
	})
	x.trackSoak(nil, x.view().Service(p.Key))
}

// restored records that a rollback has succeeded.
func (x *tx) restored(k service.Key, d *service.Deployment) {
	x.editStage(k, func(s *promotion.Stage) {
		// A release that failed only with a newer secret is still verified with the restored one.
		if _, known := s.Verification(d.Release); !known && d.Verification == service.VerificationPassed {
			x.addVerified(k, s, d.Release)
		}
		x.serves(s, d.Release)
		x.countRecovery(k, s)
	})
	x.trackSoak(nil, x.view().Service(k))
}

// succeeded records the end of a promotion that has rolled out. A user's promotion of the newest release lifts the hold,
// and so does one that was approved during it.
func (x *tx) succeeded(p *promotion.Promotion, verified bool) {
	if p.Via == promotion.ViaRollback {
		return
	}
	x.editStage(p.Key, func(s *promotion.Stage) {
		if _, known := s.Verification(p.Release); verified && !known {
			x.addVerified(p.Key, s, p.Release)
		}
		byUser := !p.Automatic && !p.Older
		if byUser || p.Decision.Resumes {
			s.Hold = ""
		}
		x.countRecovery(p.Key, s)
		x.editDay(p.Key, x.stamp.Wall, func(d *promotion.Day) {
			d.Deployments++
			for _, c := range p.Decision.Changes.Commits {
				if !c.Time.IsZero() {
					d.LeadTimes = latest(maxDaySamples, d.LeadTimes, max(x.stamp.Wall.Sub(c.Time), 0))
				}
			}
		})
	})
	x.trackSoak(nil, x.view().Service(p.Key))
}

// RecordBuild stores what the leader found at a protected commit, and completes the
// run's entry in View.Builds if it has one.
type RecordBuild struct {
	Run ci.RunID `json:",omitempty"`
	// Rules is the commit's service file. It is ignored for a service that Tenant does not own.
	Tenant ci.TenantID
	Rules  *promotion.Rules `json:",omitempty"`
	// Release, if set, is the ID of the stored release that the run built.
	Release string `json:",omitempty"`
	Error   string `json:",omitempty"`
	// NewCode lets Release enter the pipeline although a later run has finished first. The leader has compared their commits.
	NewCode bool `json:",omitempty"`
}

// Name returns "release.build".
func (*RecordBuild) Name() string { return "release.build" }

func (o *RecordBuild) apply(x *tx) error {
	v := x.view()
	if r := o.Rules; r != nil && o.Tenant != "" && v.ServiceOwner(r.File.Service) == o.Tenant && !x.foreign(r) {
		// The default branch wins over other protected refs, and a later run over an earlier one.
		old := v.Pipeline(r.File.Service).Rules
		if old == nil || x.foreign(old) && (r.DefaultBranch || !old.DefaultBranch) || r.DefaultBranch && !old.DefaultBranch ||
			r.DefaultBranch == old.DefaultBranch && r.Run > old.Run && r.Source.SHA != old.Source.SHA {
			for _, e := range v.Environments() {
				x.own(service.Key{Environment: e.Name, Service: r.File.Service}, nil)
			}
			x.editPipeline(r.File.Service, func(p *promotion.Pipeline) { p.Rules = r })
		}
	}
	if r := v.Release(o.Release); r != nil && r.Trust == ci.TrustProtected {
		built, last := v.Pipeline(r.Service).Built, (*service.Release)(nil)
		if len(built) > 0 {
			last = v.Release(built[len(built)-1])
		}
		// The run of an older commit may finish last. Its release must not replace the newer one.
		if last == nil || (r.Run >= last.Run || o.NewCode) && r.Number > last.Number {
			x.editPipeline(r.Service, func(p *promotion.Pipeline) { p.Built = latest(historylimit.Rows(keptReleases), p.Built, r.ID) })
		}
	}
	b, ok := x.t.builds.get(o.Run)
	if !ok || b.Error != "" {
		return nil
	}
	for _, other := range v.Builds() {
		if other.Repo == b.Repo && other.File == b.File && other.Error != "" || other == b {
			x.t.builds.delete(other.Run)
		}
	}
	if o.Error != "" {
		failed := *b
		failed.Error = ci.Cut(o.Error, service.MaxMessage)
		x.t.builds.put(b.Run, &failed)
		x.record(ci.AuditEntry{Action: "release.fail", Tenant: b.Tenant, Run: b.Run, SHA: b.Commit, After: "no release", Reason: failed.Error}, true)
	}
	return nil
}
