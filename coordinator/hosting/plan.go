// Package hosting keeps services' instances as their deployments describe them.
// Plan is a pure function of the replicated state, so a new leader resumes
// every rollout where the last one stopped.
package hosting

import (
	"cmp"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// Input is what Plan decides by.
type Input struct {
	View *state.View
	Now  ci.ClusterTime
	// Wall is the leader's clock, which the schedules of jobs follow.
	Wall time.Time
	// LostAfter is how long an agent may be silent before its stateless instances move.
	LostAfter time.Duration
	NewID     func() string
}

// Decision is the next step for one service.
type Decision struct {
	Op *state.ReconcileService // nil if nothing changes
	// Wake is when to plan again even if the state is unchanged; 0 is never.
	Wake ci.ClusterTime
	// Blocked says that a change of any agent may let an instance start.
	Blocked bool
}

// planner holds one call of Plan.
type planner struct {
	Input
	env     *service.Environment
	service *service.Service
	// instances and parked are the edited copy of service.Instances: those of the process in focus, and the others.
	instances, parked []*service.Instance
	process           string
	views             map[view]*service.Deployment
	blocked           bool // a job waits for a host or for quota
	op                state.ReconcileService
	wake              ci.ClusterTime
	vacated           ci.AgentID     // for Movable, the agent that is treated as drained
	awaited           []*scale.Group // that must start a host
}

// Plan decides the next change to a service.
func Plan(in Input, key service.Key) Decision {
	s := in.View.Service(key)
	if s == nil {
		return Decision{}
	}
	return newPlanner(in, s).decide()
}

func newPlanner(in Input, s *service.Service) *planner {
	key := s.Key
	p := &planner{Input: in, env: in.View.Environment(key.Environment), service: s, op: state.ReconcileService{Key: key, Version: s.Version}}
	p.views = map[view]*service.Deployment{}
	for _, instance := range s.Instances {
		switch a := in.View.Agent(instance.Agent); {
		case a == nil || a.State == ci.AgentGone || instance.Status.State == service.StateStopped:
		case instance.Process == "":
			p.instances = append(p.instances, &instance)
		default:
			p.parked = append(p.parked, &instance)
		}
	}
	return p
}

func (p *planner) decide() Decision {
	in := p.Input
	s := p.service
	key := s.Key
	p.expireKept()
	current, target := in.View.Deployment(key, s.Current), in.View.Deployment(key, s.Target)
	hold := state.DataOf(in.View).Hold(key)
	switch {
	case s.Removing:
		p.stop(p.all()...)
		p.op.Delete = !slices.ContainsFunc(p.all(), func(in *service.Instance) bool { return !p.lost(in) }) && len(p.newer()) == 0
	case p.awaitsHosts():
		return Decision{Wake: p.wake, Blocked: true}
	case len(p.newer()) > 0 && s.Target <= s.Restore.Last:
		p.keepNewer(target)
		p.eachProcess(func() { p.keepNewer(target) })
	case state.DataOf(in.View).HoldsWriters(key) != "":
		p.stopWriters()
	case hold != "":
		p.releaseVolumes(hold)
	case target != nil:
		p.rollOut(current, target)
	default:
		p.settle(current)
		p.eachProcess(func() { p.settle(p.deployment(s.Current)) })
	}
	if !s.Removing {
		p.planJobs()
	}
	p.op.Instances = p.ordered()
	d := Decision{Wake: p.wake, Blocked: p.op.Waiting != "" || p.blocked}
	if p.op.Delete || p.op.Phase != "" || len(p.op.Jobs) > 0 || p.op.Waiting != s.Waiting || !slices.Equal(p.op.Instances, s.Instances) {
		d.Op = &p.op
	}
	return d
}

// settle restores the current deployment when no rollout is in progress.
func (p *planner) settle(current *service.Deployment) {
	p.stop(p.selectInstances(func(in *service.Instance) bool {
		return in.Task || in.Want == service.WantPrepare && (current == nil || in.Deployment != current.Number)
	})...)
	if current == nil {
		p.stop(p.selectInstances(running)...)
		return
	}
	p.converge(current, service.MaxReplicas, nil)
	p.keepStandby(current)
}

// converge moves the running instances towards the replicas of d, replacing at
// most parallel at a time. It leaves the instances of the deployment except
// alone. It reports whether d is complete and alone in serving.
func (p *planner) converge(d *service.Deployment, parallel int, except *service.Deployment) bool {
	replicas := p.service.Replicas(d)
	var own, others []*service.Instance
	for _, in := range p.selectInstances(running) {
		if in.Standby && in.Deployment == d.Number {
			in.Standby = false
		}
		switch {
		case in.Standby || except != nil && in.Deployment == except.Number:
		case in.Deployment == d.Number && !p.displaced(in):
			own = append(own, in)
		default:
			others = append(others, in)
		}
	}
	for len(own) > replicas {
		own = p.dropSurplus(own)
	}
	ready := count(own, isReady)

	// The instances to replace fill in for those that are not ready yet.
	slices.SortStableFunc(others, func(a, b *service.Instance) int { return cmp.Compare(p.usefulness(b), p.usefulness(a)) })
	keep, starting := replicas-ready, max(parallel, replicas-ready-len(others))
	if d.Config.Exclusive() {
		keep -= parallel
	} else if ready == 0 && replicas > 0 {
		keep = len(others) // also when the number of replicas shrinks
	}
	keep = min(max(keep, 0), len(others))
	for _, in := range others[keep:] {
		p.retire(in, d)
	}
	room := min(replicas-len(own), starting-(len(own)-ready))
	if d.Config.Exclusive() {
		room = min(room, replicas-len(own)-keep-count(p.instances, func(in *service.Instance) bool { return p.lingers(in, d) }))
	}
	for ; room > 0 && p.start(d) != nil; room-- {
	}
	if len(own) == replicas {
		p.stop(p.selectInstances(func(in *service.Instance) bool { return in.Want == service.WantPrepare && in.Deployment == d.Number })...)
	}
	return ready == replicas && keep == 0 && !slices.ContainsFunc(p.instances, p.stillRouted)
}

// usefulness ranks the instances that await replacement. The most useful go last.
func (p *planner) usefulness(in *service.Instance) int {
	switch {
	case !in.Healthy():
		return 0
	case p.View.Agent(in.Agent).Away():
		return 1
	case p.displaced(in):
		return 2
	}
	return 3
}

// dropSurplus stops the instance that a scaled-down service misses least.
func (p *planner) dropSurplus(own []*service.Instance) []*service.Instance {
	neighbors := func(in *service.Instance) (zone, host int) {
		return count(own, func(o *service.Instance) bool { return p.zone(o.Agent) == p.zone(in.Agent) }),
			count(own, func(o *service.Instance) bool { return o.Agent == in.Agent })
	}
	worst := slices.MinFunc(own, func(a, b *service.Instance) int {
		zoneA, hostA := neighbors(a)
		zoneB, hostB := neighbors(b)
		return cmp.Or(cmp.Compare(p.usefulness(a), p.usefulness(b)), cmp.Compare(zoneB, zoneA), cmp.Compare(hostB, hostA))
	})
	p.stop(worst)
	return slices.DeleteFunc(own, func(in *service.Instance) bool { return in == worst })
}

// retire takes an instance that d replaces out of rotation.
func (p *planner) retire(in *service.Instance, d *service.Deployment) {
	switch {
	case p.displaced(in) || in.Deployment == d.Number:
		p.stop(in)
	case in.Deployment == p.service.Verified && p.needsStandby(d) && count(p.instances, func(o *service.Instance) bool { return running(o) && o.Standby }) == 0:
		in.Standby = true
	case d.Kind == service.KindRollback && d.Number == p.service.Target && !d.Config.Exclusive() && p.keepFailed(in, d.KeepFailed):
	default:
		p.stop(in)
	}
}

// needsStandby reports whether sandboxes need an instance of the verified deployment beside d.
func (p *planner) needsStandby(d *service.Deployment) bool {
	verified := p.View.Deployment(p.service.Key, p.service.Verified)
	return p.process == "" && verified != nil && verified != d && !verified.Config.Exclusive() && !d.Config.Exclusive() &&
		p.service.Replicas(d) > 0 && verified.Config.Workflow == "" && p.View.IsStablePeer(p.service.Key)
}

// keepStandby runs one instance of the verified deployment while an unverified one serves.
func (p *planner) keepStandby(serving *service.Deployment) {
	needed, have := p.needsStandby(serving), false
	for _, in := range p.selectInstances(running) {
		if in.Standby && (!needed || in.Deployment != p.service.Verified || p.displaced(in)) {
			p.stop(in)
		} else if in.Deployment == p.service.Verified {
			have = true
		}
	}
	if needed && !have {
		if in := p.start(p.View.Deployment(p.service.Key, p.service.Verified)); in != nil {
			in.Standby = true
		}
	}
}

// keepFailed keeps an instance for investigation, in the place of an older one.
// A worker is not kept outside a sandbox: no proxy can take it out of rotation.
func (p *planner) keepFailed(in *service.Instance, period time.Duration) bool {
	c := &p.View.Deployment(p.service.Key, in.Deployment).Config
	kept := p.selectInstances(func(o *service.Instance) bool { return o.Want == service.WantKeep })
	if period <= 0 || p.process != "" || c.Exclusive() || c.Port == 0 && p.service.Key.Sandbox == "" ||
		slices.ContainsFunc(kept, func(o *service.Instance) bool { return o.Deployment == in.Deployment }) {
		return false
	}
	p.stop(kept...)
	in.Want, in.WantSince, in.KeepUntil = service.WantKeep, p.Now, p.Now.Add(period)
	p.due(in.KeepUntil)
	return true
}

func (p *planner) expireKept() {
	for _, in := range p.instances {
		if in.Want == service.WantKeep && p.due(in.KeepUntil) {
			p.stop(in)
		}
	}
}

func (p *planner) stop(instances ...*service.Instance) {
	for _, in := range instances {
		if prepared(in) {
			in.Resources = ci.Resources{} // it never held them
		}
		if in.Want != service.WantStop {
			in.Want, in.WantSince = service.WantStop, p.Now
		}
	}
}

// due reports whether a time has come, and otherwise asks to be woken then.
func (p *planner) due(at ci.ClusterTime) bool {
	if at > p.Now && (p.wake == 0 || at < p.wake) {
		p.wake = at
	}
	return at <= p.Now
}

// lost reports whether an instance's agent has been silent for too long.
func (p *planner) lost(in *service.Instance) bool {
	a := p.View.Agent(in.Agent)
	return a.Away() && p.due(a.Seen.Add(p.LostAfter))
}

// displaced reports whether an instance should move to another host. One with a volume never does.
func (p *planner) displaced(in *service.Instance) bool {
	if p.mountsVolumes(in) {
		return false
	}
	a := p.View.Agent(in.Agent)
	return a.Drain != nil || a.ID == p.vacated || state.DataOf(p.View).Leaving(a.ID) || !p.env.HasPool(a.Pool) || p.lost(in) ||
		p.onWrongPlatform(in, a)
}

// lingers reports whether an instance out of rotation still keeps an exclusive
// deployment from starting. With a volume, only the agent's report ends the wait.
func (p *planner) lingers(in *service.Instance, d *service.Deployment) bool {
	if in.Want == service.WantKeep || in.Standby {
		p.stop(in)
	}
	if in.Want != service.WantStop || (in.Task && !p.mountsVolumes(in)) {
		return false
	}
	if p.View.Agent(in.Agent).Away() && p.volumesLeft(in.Agent, d) {
		return false
	}
	return len(d.Config.Volumes) > 0 && !p.displaced(in) || !p.lost(in)
}

// stillRouted reports whether a reachable host has yet to take a replaced instance out of rotation.
func (p *planner) stillRouted(in *service.Instance) bool {
	return in.Want == service.WantStop && in.Status.State == service.StateHealthy && !p.View.Agent(in.Agent).Away()
}

func (p *planner) selectInstances(match func(*service.Instance) bool) []*service.Instance {
	return slices.DeleteFunc(slices.Clone(p.instances), func(in *service.Instance) bool { return !match(in) })
}

func running(in *service.Instance) bool { return in.Want == service.WantRun && !in.Task }

// isReady reports whether an instance does its work. A process gets no traffic, so it needs no route.
func isReady(in *service.Instance) bool {
	return in.Healthy() && (in.Status.Routed || in.Process != "")
}

func count(instances []*service.Instance, match func(*service.Instance) bool) (n int) {
	for _, in := range instances {
		if match(in) {
			n++
		}
	}
	return n
}
