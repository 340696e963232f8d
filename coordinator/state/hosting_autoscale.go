package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func init() {
	addOp[AutoscaleService](4)
	addOp[ResumeAutoscaling](4)
	addOp[JudgeCanary](4)
}

// Autoscaling reads what the autoscaler may do to one process of a service.
type Autoscaling struct {
	v       *View
	service *service.Service
	Process string
	// Rule and Resources are those of the current deployment.
	Rule      service.Autoscale
	Resources ci.Resources
	Replicas  int
	// Pinned says that a manual scale has suspended autoscaling.
	Pinned bool
}

// AutoscalingOf returns the processes that the current deployment of a service autoscales.
func AutoscalingOf(v *View, s *service.Service) (all []Autoscaling) {
	d := v.Deployment(s.Key, s.Current)
	if d == nil || s.Removing || s.Key.Sandbox != "" {
		return nil
	}
	for _, p := range autoscaled(d) {
		all = append(all, Autoscaling{
			v: v, service: s, Process: p.Process, Rule: p.Config.Autoscale, Resources: p.Config.Resources,
			Replicas: s.Replicas(p), Pinned: s.ManuallyScaled(p),
		})
	}
	return all
}

// autoscaled returns a deployment as each of its autoscaling processes sees it.
func autoscaled(d *service.Deployment) (all []*service.Deployment) {
	if d.Config.Autoscale.On() {
		all = append(all, d)
	}
	for i := range d.Config.Processes {
		if p := &d.Config.Processes[i]; p.Autoscale.On() {
			all = append(all, d.For(p.Name))
		}
	}
	return all
}

// MayGrow reports whether replicas may be added now. A canary can wait for a long time, so it does not prevent that.
func (a Autoscaling) MayGrow() bool {
	target := a.v.Deployment(a.service.Key, a.service.Target)
	return !a.Pinned && len(a.v.NewerBackends(a.service)) == 0 && (target == nil || target.Phase == service.PhaseCanary)
}

// MayShrink reports whether replicas may be removed now.
func (a Autoscaling) MayShrink() bool { return a.MayGrow() && a.service.Target == 0 }

// Admit returns why the tenant's quota does not allow that many replicas, or nil.
func (a Autoscaling) Admit(replicas int) error {
	s := editService(a.service)
	setScaling(s, a.Process, service.Scaling{Replicas: replicas})
	for _, d := range a.v.activeDeployments(s) {
		if err := cmp.Or(admitService(a.v, s, d, s.Replicas(d)), a.v.checkCounted(d.For(a.Process))); err != nil {
			return err
		}
	}
	return nil
}

// setScaling changes a copy of a service. The map is shared with the stored row.
func setScaling(s *service.Service, process string, scaling service.Scaling) {
	all := map[string]service.Scaling{}
	maps.Copy(all, s.Autoscaled)
	all[process] = scaling
	s.Autoscaled = all
}

// carryReplicas makes a deployment that autoscales start from the replicas that run, also if it
// turns autoscaling on or ends a manual scale. Its minimum may be too few for the load. s is a copy.
func carryReplicas(v *View, s *service.Service, d *service.Deployment) {
	current, before := v.Deployment(s.Key, s.Current), *s
	if current == nil {
		return
	}
	s.Autoscaled = nil // drops the processes that are gone
	for _, p := range slices.Concat(autoscaled(current), autoscaled(d)) {
		scaling := before.Autoscaled[p.Process]
		scaling.Replicas = before.Replicas(current.For(p.Process))
		setScaling(s, p.Process, scaling)
	}
}

// startingReplicas returns the replicas with which a planned deployment rolls out.
func startingReplicas(v *View, old *service.Service, d *service.Deployment) int {
	s := editService(old)
	carryReplicas(v, s, d)
	s.Target = d.Number
	return s.Replicas(d)
}

// AutoscaleService applies one decision of the autoscaler. With Replicas equal to From, it only records Obstacle.
type AutoscaleService struct {
	Key            service.Key
	Process        string `json:",omitempty"`
	Deployment     int    // the current one
	From, Replicas int
	Reason         string `json:",omitempty"`
	Obstacle       string `json:",omitempty"`
}

// Name returns "service.autoscale".
func (*AutoscaleService) Name() string { return "service.autoscale" }

func (o *AutoscaleService) apply(x *tx) error {
	old, err := x.service(o.Key)
	if err != nil {
		return err
	}
	var a Autoscaling
	for _, candidate := range AutoscalingOf(x.view(), old) {
		if candidate.Process == o.Process {
			a = candidate
		}
	}
	switch {
	case !a.Rule.On() || old.Current != o.Deployment || a.Replicas != o.From || !a.MayGrow() || o.Replicas < o.From && !a.MayShrink():
		return ci.Errorf(ci.Conflict, "service %s has changed", o.Key)
	case o.Replicas != a.Rule.Clamp(o.Replicas):
		return ci.Errorf(ci.Invalid, "%s autoscales from %d to %d replicas, not to %d", o.Key, a.Rule.Min, a.Rule.Max, o.Replicas)
	case o.Replicas > o.From:
		if err := a.Admit(o.Replicas); err != nil {
			return err
		}
	}
	s, scaling := editService(old), old.Autoscaled[o.Process]
	if o.Replicas != o.From {
		scaling = service.Scaling{
			Replicas: o.Replicas, From: o.From, To: o.Replicas, Reason: ci.Cut(o.Reason, service.MaxMessage),
			At: x.stamp.Cluster, ChangedAt: x.stamp.Wall,
		}
		name := o.Key.String()
		if o.Process != "" {
			name += ", process " + o.Process
		}
		x.record(ci.AuditEntry{
			Tenant: s.Tenant, Before: fmt.Sprintf("%s: %d replicas", name, o.From), After: fmt.Sprintf("%s: %d replicas", name, o.Replicas),
			Reason: scaling.Reason,
		}, true)
	}
	scaling.Obstacle = ci.Cut(o.Obstacle, service.MaxMessage)
	setScaling(s, o.Process, scaling)
	x.putService(s)
	return nil
}

// ResumeAutoscaling ends the manual scale of a service that autoscales. The autoscaler continues from the replicas that run.
type ResumeAutoscaling struct{ Key service.Key }

// Name returns "service.autoscale_resume".
func (*ResumeAutoscaling) Name() string { return "service.autoscale_resume" }

func (o *ResumeAutoscaling) apply(x *tx) error {
	old, err := x.service(o.Key)
	if err != nil {
		return err
	}
	v := x.view()
	current := v.Deployment(o.Key, old.Current)
	switch {
	case current == nil || old.Removing || !current.Config.Autoscale.On():
		return ci.Errorf(ci.Conflict, "%s does not autoscale", o.Key)
	case old.Scale == nil:
		return nil
	case old.Target != 0:
		return ci.Errorf(ci.Conflict, "cannot scale %s while deployment %d is rolling out", o.Key, old.Target)
	}
	replicas := current.Config.Autoscale.Clamp(*old.Scale)
	if replicas > *old.Scale {
		if err := cmp.Or(v.admitReplicas(current, replicas), v.checkCounted(current)); err != nil {
			return err
		}
	}
	s := editService(old)
	s.Scale = nil
	setScaling(s, "", service.Scaling{Replicas: replicas})
	x.putService(s)
	x.record(ci.AuditEntry{
		Tenant: s.Tenant, Before: fmt.Sprintf("%s: %d replicas", s.Key, *old.Scale), After: fmt.Sprintf("%s: %d replicas", s.Key, replicas),
	}, true)
	return nil
}

// JudgeCanary records the verdict on a deployment's canary, once. The rollout planner acts on it.
type JudgeCanary struct {
	Key     service.Key
	Number  int
	Verdict service.CanaryVerdict
}

// Name returns "deployment.canary".
func (*JudgeCanary) Name() string { return "deployment.canary" }

func (o *JudgeCanary) apply(x *tx) error {
	old, was, err := x.deployment(o.Key, o.Number)
	switch result := o.Verdict.Result; {
	case err != nil:
		return err
	case result != service.CanaryPassed && result != service.CanaryFailed && result != service.CanaryUnknown:
		return ci.Errorf(ci.Invalid, "%q is not the result of a canary", result)
	case was.Phase != service.PhaseCanary || !was.AwaitsVerdict():
		return ci.Errorf(ci.Conflict, "deployment %d of %s does not wait for a verdict on its canary", o.Number, o.Key)
	}
	d := *was
	d.Canary = service.CanaryVerdict{Result: o.Verdict.Result, Reason: ci.Cut(o.Verdict.Reason, service.MaxMessage)}
	x.t.deployments.put(deploymentKey{d.Key, d.Number}, &d)
	x.putService(editService(old))
	entry := x.deploymentEntry(&d, "canary "+string(d.Canary.Result))
	entry.Reason = d.Canary.Reason
	x.record(entry, true)
	return nil
}
