package state

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/cluster/historylimit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func init() {
	addOp[StartDeployment](3)
	addOp[EndDeployment](3)
	addOp[VerifyDeployment](3)
}

// keptDeployments is how much history a service has in one environment, beside
// the deployments that are in use.
const keptDeployments = 50

// StartDeployment begins a rollout. It is idempotent by ID; see
// View.DeploymentByID. It does not evaluate promotion gates.
type StartDeployment struct {
	ID   string
	Key  service.Key
	Kind service.DeploymentKind
	// Release is the ID of the release to deploy, for KindDeploy.
	Release string `json:",omitempty"`
	// Restores is the deployment that KindRollback restores; 0 is View.RollbackTarget.
	Restores int `json:",omitempty"`
	// CurrentSecrets gives KindRollback the current secret versions instead of those of Restores.
	CurrentSecrets bool `json:",omitempty"`
	// Supersede cancels a rollout in progress, which is otherwise a conflict.
	Supersede  bool          `json:",omitempty"`
	KeepFailed time.Duration `json:",omitempty"`
	Note       string        `json:",omitempty"`
}

// Name returns "deployment.start".
func (*StartDeployment) Name() string { return "deployment.start" }

func (o *StartDeployment) apply(x *tx) error {
	if err := checkID("deployment", o.ID); err != nil {
		return err
	}
	v := x.view()
	if v.DeploymentByID(o.Key, o.ID) != nil {
		return nil
	}
	d, err := v.PlanDeployment(o)
	if err != nil {
		return err
	}
	s := &service.Service{Key: o.Key, Tenant: d.Tenant, CreatedAt: x.stamp.Wall}
	if old := v.Service(o.Key); old != nil {
		s = editService(old)
	}
	d.Number, d.By, d.StartedAt, d.PhaseSince = s.Last+1, x.actor, x.stamp.Wall, x.stamp.Cluster
	if v.Level() >= tenancyLevel {
		d.Bound = v.BindNames(d)
	}
	x.own(o.Key, nil)
	if s.Target != 0 {
		x.endDeployment(s, service.PhaseCanceled, fmt.Sprintf("superseded by deployment %d", d.Number))
	}
	carryReplicas(v, s, d)
	s.Last, s.Target, s.Waiting = d.Number, d.Number, ""
	x.t.deployments.put(deploymentKey{d.Key, d.Number}, d)
	x.pruneDeployments(s)
	x.putService(s)
	x.own(o.Key, nil)

	entry := x.deploymentEntry(d, "started")
	entry.Action, entry.Reason = "deployment."+string(d.Kind), d.Note
	if d.Kind == service.KindDeploy {
		entry.Action = o.Name()
	}
	if current := v.Deployment(o.Key, s.Current); current != nil {
		from := v.Release(current.Release)
		entry.Before = from.Name()
		if d.Kind == service.KindRollback && from.Source.SHA != "" {
			entry.After, entry.SHA = entry.After+", restoring "+cmp.Or(entry.SHA, "an image without a commit"), from.Source.SHA
		}
	}
	x.record(entry, true)
	return nil
}

func (x *tx) deploymentEntry(d *service.Deployment, outcome string) ci.AuditEntry {
	r, _ := x.t.releases.get(d.Release)
	indexOf := d.Key.Environment
	if d.Key.Sandbox != "" {
		indexOf += " (" + d.Key.Sandbox + ")"
	}
	return ci.AuditEntry{
		Tenant: d.Tenant, SHA: r.Source.SHA,
		After: fmt.Sprintf("%s %s in %s, deployment %d: %s", d.Key.Service, r.Name(), indexOf, d.Number, outcome),
	}
}

// pruneDeployments drops the oldest history, which releases its secret versions.
func (x *tx) pruneDeployments(s *service.Service) {
	for i, d := range x.view().Deployments(s.Key) {
		used := slices.ContainsFunc(s.Instances, func(in service.Instance) bool { return in.Deployment == d.Number })
		for _, volume := range x.view().VolumesOf(s.Key) {
			used = used || (volume.Retained != nil && volume.Retained.Deployment == d.Number)
		}
		if i >= historylimit.Rows(keptDeployments) && !used && d.Number != s.Current && d.Number != s.Verified {
			x.t.deployments.delete(deploymentKey{d.Key, d.Number})
		}
	}
}

// endDeployment ends the rollout of s, which the caller then stores.
func (x *tx) endDeployment(s *service.Service, phase service.Phase, reason string) {
	v := x.view()
	d := *v.Deployment(s.Key, s.Target)
	phase, reason = x.settleRotation(s, &d, phase, reason)
	reason = x.endLiveRotation(&d, phase, reason)
	d.Phase, d.PhaseSince, d.Reason, d.FinishedAt = phase, x.stamp.Cluster, ci.Cut(reason, 2*service.MaxMessage), x.stamp.Wall
	s.Target = 0
	if phase == service.PhaseSucceeded {
		s.Current = d.Number
		if s.Restore != nil && d.Number > s.Restore.Last {
			s.Restore = nil
		}
		s.ProcessScale = keptProcessScale(s, &d)
		if d.ResetsScale {
			s.Scale = nil
		}
		if d.Verification == service.VerificationPassed || v.Release(d.Release).File.For(s.Key.Environment).Verify == nil {
			s.Verified = d.Number
		}
	} else {
		d.Verification = ""
	}
	x.t.deployments.put(deploymentKey{d.Key, d.Number}, &d)
	entry := x.deploymentEntry(&d, string(phase))
	entry.Reason = d.Reason
	entry.Action = map[service.Phase]string{
		service.PhaseSucceeded: "deployment.succeed", service.PhaseFailed: "deployment.fail", service.PhaseCanceled: "deployment.cancel",
	}[phase]
	x.record(entry, true)
}

// EndDeployment cancels a rollout, or reports the outcome of a deployment in
// PhaseWorkflow. After a cancellation the previous deployment is restored.
type EndDeployment struct {
	Key    service.Key
	Number int
	Phase  service.Phase // terminal
	Reason string        `json:",omitempty"`
}

// Name returns "deployment.end".
func (*EndDeployment) Name() string { return "deployment.end" }

func (o *EndDeployment) apply(x *tx) error {
	old, d, err := x.deployment(o.Key, o.Number)
	switch {
	case err != nil:
		return err
	case d.Phase == o.Phase && o.Phase.Terminal():
		return nil
	case d.Phase.Terminal():
		return ci.Errorf(ci.Conflict, "deployment %d of %s has already ended: it %s", d.Number, d.Key, d.Phase)
	case !o.Phase.Terminal() || o.Phase == service.PhaseSucceeded && d.Phase != service.PhaseWorkflow:
		return ci.Errorf(ci.Invalid, "deployment %d of %s cannot go from %s to %s", d.Number, d.Key, d.Phase, o.Phase)
	}
	s := editService(old)
	x.endDeployment(s, o.Phase, o.Reason)
	x.putService(s)
	return nil
}

func (x *tx) deployment(k service.Key, number int) (*service.Service, *service.Deployment, error) {
	s, err := x.service(k)
	if err != nil {
		return nil, nil, err
	}
	d, ok := x.t.deployments.get(deploymentKey{k, number})
	if !ok {
		return nil, nil, ci.FieldErrorf(ci.NotFound, "deployment", "service %s has no deployment %d", k, number)
	}
	return s, d, nil
}

// VerifyDeployment records the outcome of verifying a deployment that succeeded.
type VerifyDeployment struct {
	Key     service.Key
	Number  int
	Outcome service.Verification
	Run     ci.RunID `json:",omitempty"`
	Reason  string   `json:",omitempty"`
}

// Name returns "deployment.verify".
func (*VerifyDeployment) Name() string { return "deployment.verify" }

func (o *VerifyDeployment) apply(x *tx) error {
	old, was, err := x.deployment(o.Key, o.Number)
	switch {
	case err != nil:
		return err
	case o.Outcome != service.VerificationPassed && o.Outcome != service.VerificationFailed:
		return ci.Errorf(ci.Invalid, "unknown verification outcome %q", o.Outcome)
	case was.Phase != service.PhaseSucceeded:
		return ci.Errorf(ci.Conflict, "cannot verify deployment %d of %s: its phase is %s", was.Number, was.Key, was.Phase)
	case was.Verification == o.Outcome:
		return nil
	}
	s, d := editService(old), *was
	d.Verification = o.Outcome
	x.t.deployments.put(deploymentKey{d.Key, d.Number}, &d)
	switch {
	case o.Outcome == service.VerificationPassed:
		s.Verified = max(s.Verified, d.Number)
	case s.Verified == d.Number:
		s.Verified = 0
		for _, earlier := range x.view().Deployments(s.Key) {
			passed := earlier.Phase == service.PhaseSucceeded && earlier.Verification == service.VerificationPassed
			if passed && x.view().Release(earlier.Release).Deleted == nil {
				s.Verified = max(s.Verified, earlier.Number)
			}
		}
	}
	x.putService(s)
	entry := x.deploymentEntry(&d, "verification "+string(o.Outcome))
	entry.Run, entry.Reason = o.Run, o.Reason
	x.record(entry, true)
	return nil
}
