package state

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// TargetKey returns the key of a target's service or sandbox.
func TargetKey(t *ci.Target) service.Key {
	return service.Key{Environment: t.Environment, Service: t.Service, Sandbox: t.Sandbox}
}

// queueTarget pins the deployment for an attempt of step i, which has runs_in, and audits the
// decision. If the run may not use it, the step fails and the result is nil.
func (x *tx) queueTarget(r *ci.Run, i int, o *QueueAttempt) (*ci.Target, error) {
	v, def := x.view(), &r.Workflow.Steps[i]
	entry := ci.AuditEntry{Action: "step.runs_in", Tenant: r.Tenant, Run: r.ID, Step: def.ID, SHA: r.Source.SHA}
	t, err := v.findTarget(r, def, o.Service, o.Sandbox)
	if err == nil {
		err = v.AuthorizeTarget(r, t)
	}
	if err != nil {
		end := &EndStep{Run: r.ID, Step: def.ID, Generation: r.Steps[i].Generation, State: ci.StepFailed, Reason: ci.ReasonPolicy, Message: "runs_in: " + err.Error()}
		if def.SoftFail.Any {
			end.State = ci.StepSoftFailed
		}
		if err := end.apply(x); err != nil {
			return nil, err
		}
		entry.After, entry.Reason = "refused", err.Error()
		x.record(entry, true)
		return nil, nil
	}
	entry.After = fmt.Sprintf("%s, deployment %d", t, t.Deployment)
	x.record(entry, true)
	if t.Tenant != r.Tenant {
		x.record(ci.AuditEntry{Action: entry.Action, Tenant: t.Tenant, After: entry.After, Reason: "a step of tenant " + string(r.Tenant)}, true)
	}
	return t, nil
}

// findTarget returns the deployment that a step means. name and sandbox are the step's own
// choices and may be empty. Granted is set if the run has passed that deployment's gates.
func (v *View) findTarget(r *ci.Run, def *ci.Step, name, sandbox string) (*ci.Target, error) {
	t := ci.Target{Environment: r.Environment}
	if r.Target != nil {
		t = *r.Target
	}
	if deployed, err := deployedBefore(r, def, name); err != nil {
		return nil, err
	} else if deployed != nil {
		t = *deployed
		// A manual retry can come much later, when the grant is for a deployment that is history.
		s := v.Service(TargetKey(&t))
		t.Granted = !overridden(r) && s != nil && (r.Step(def.ID).Generation == 1 || s.Current == t.Deployment)
	}
	if name != "" && name != t.Service || sandbox != "" && sandbox != t.Sandbox {
		t = ci.Target{Environment: t.Environment, Service: cmp.Or(name, t.Service), Sandbox: sandbox}
	}
	if t.Environment == "" {
		return nil, ci.Errorf(ci.Invalid, "the run has no environment: start it with --environment, or put the step after a deploy step that passes")
	}
	if v.Environment(t.Environment) == nil {
		return nil, ci.Errorf(ci.NotFound, "there is no environment %s; `slipway env ls` lists them", t.Environment)
	}
	if t.Service == "" {
		var err error
		if t.Service, err = v.onlyService(r.Tenant, &t); err != nil {
			return nil, err
		}
	}
	s := v.Service(TargetKey(&t))
	if s == nil {
		return nil, unknownTarget(r, &t)
	}
	if t.Deployment == 0 || !t.Granted {
		t.Deployment = s.Current
	}
	t.Tenant = s.Tenant
	return &t, nil
}

// unknownTarget is the same error for a target that does not exist and for another tenant's.
func unknownTarget(r *ci.Run, t *ci.Target) error {
	if t.Sandbox != "" {
		return ci.Errorf(ci.NotFound, "%s is not deployed, or its allow_tenants does not list tenant %s", t, r.Tenant)
	}
	return ci.Errorf(ci.NotFound, "tenant %s has not deployed %s", r.Tenant, t)
}

// overridden reports whether a retry or a shell has changed what a step of the run executes.
func overridden(r *ci.Run) bool {
	return slices.ContainsFunc(r.Steps, func(s *ci.StepRun) bool { return len(s.Override.Env)+len(s.Override.Params) > 0 }) ||
		slices.ContainsFunc(r.Manual, func(in ci.ManualInput) bool {
			return in.Run == "" && (in.Kind == ci.InputRetryEnv || in.Kind == ci.InputRetryParams || in.Kind == ci.InputShell)
		})
}

func (v *View) onlyService(tenant ci.TenantID, t *ci.Target) (string, error) {
	var names []string
	for _, s := range v.ServicesOf(tenant) {
		database := s.Key.Resource() != "" && v.Level() >= originLevel
		if s.Key.Environment == t.Environment && s.Key.Sandbox == t.Sandbox && !s.Removing && !database {
			names = append(names, s.Key.Service)
		}
	}
	switch {
	case len(names) == 1:
		return names[0], nil
	case len(names) > 1:
		return "", ci.Errorf(ci.Invalid, "tenant %s has several services in %s (%s): select one with the step key service",
			tenant, t.Environment, ci.Cut(strings.Join(names, ", "), 200))
	case t.Sandbox != "":
		return "", ci.Errorf(ci.NotFound, "tenant %s has no sandbox %s in %s", tenant, t.Sandbox, t.Environment)
	default:
		return "", ci.Errorf(ci.NotFound, "tenant %s has no service in %s", tenant, t.Environment)
	}
}

// deployedBefore returns what the last passed deploy step upstream of def has deployed, or nil.
// If name is given, the deploy steps of that service take precedence.
func deployedBefore(r *ci.Run, def *ci.Step, name string) (*ci.Target, error) {
	indexOf := make(map[string]int, len(r.Steps))
	for i, s := range r.Steps {
		indexOf[s.ID] = i
	}
	var passed []int
	for i, is := range upstream(r, indexOf, indexOf[def.ID]) {
		if is && r.Workflow.Steps[i].Deploy != nil && r.Steps[i].State == ci.StepPassed {
			passed = append(passed, i)
		}
	}
	if own := slices.DeleteFunc(slices.Clone(passed), func(i int) bool { return r.Steps[i].Outputs["service"] != name }); len(own) > 0 {
		passed, name = own, ""
	}
	earlier := upstream(r, indexOf, passed...)
	var found *ci.Target
	for _, i := range slices.DeleteFunc(passed, func(i int) bool { return earlier[i] }) {
		out := r.Steps[i].Outputs
		t := &ci.Target{Environment: out["environment"], Service: out["service"]}
		t.Deployment, _ = strconv.Atoi(out["deployment"]) // the server wrote it
		if found != nil && (found.Environment != t.Environment || name == "" && found.Service != t.Service) {
			return nil, ci.Errorf(ci.Invalid, "earlier steps have deployed both %s and %s: select one with needs or the step key service", found, t)
		}
		found = t
	}
	return found, nil
}

// upstream marks the steps that any of the given ones waits for, directly or not.
func upstream(r *ci.Run, indexOf map[string]int, of ...int) []bool {
	marked, todo, afterMain := make([]bool, len(r.Steps)), slices.Clone(of), false
	for len(todo) > 0 {
		def := &r.Workflow.Steps[todo[0]]
		todo = todo[1:]
		afterMain = afterMain || def.Finally
		for _, id := range def.Needs {
			if i := indexOf[id]; !marked[i] {
				marked[i], todo = true, append(todo, i)
			}
		}
	}
	for i := range marked {
		marked[i] = marked[i] || afterMain && !r.Workflow.Steps[i].Finally
	}
	return marked
}

// AuthorizeTarget reports why a step of a run may not start beside a deployment, or nil. It is
// asked when the attempt is queued, and again when it is sent to its agent.
func (v *View) AuthorizeTarget(r *ci.Run, t *ci.Target) error {
	key := TargetKey(t)
	env, s, d := v.Environment(t.Environment), v.Service(key), v.Deployment(key, t.Deployment)
	if env == nil || s == nil || s.Removing || s.Tenant != t.Tenant || d == nil {
		return unknownTarget(r, t)
	}
	settings := v.Release(d.Release).File.For(t.Environment)
	own := s.Tenant == r.Tenant
	if !own && (t.Sandbox == "" || settings.Sandbox == nil || !slices.Contains(settings.Sandbox.AllowTenants, r.Tenant)) {
		return unknownTarget(r, t)
	}
	var gate string
	switch {
	case t.Granted:
	case r.Trust == ci.TrustUntrusted:
		gate = "the run is of a pull request from a fork"
	case env.Tier == service.TierProduction:
		gate = env.Name + " is a production environment"
	case v.Governed(s.Tenant, t.Service, env.Name, string(env.Tier)):
		gate = "a policy covers its promotions"
	case settings.Approvals != nil:
		gate = "its service file requires approvals"
	case r.Role != "": // older runs keep the rules that older coordinators apply to them
		gate = v.WhyGuarded(d)
	}
	if gate != "" {
		return ci.Errorf(ci.Forbidden, "cannot run beside %s: %s; use the service's verify workflow, or a deploy step earlier in the run", t, gate)
	}
	verifies := t.Granted && r.Target != nil && r.Target.Granted && TargetKey(r.Target) == key && r.Trust != ci.TrustUntrusted
	if own && !verifies && r.Role == ci.RoleMember && r.Trust != ci.TrustProtected {
		// The gates of an earlier deploy step have judged the deployment, but not this step's command.
		if v.hasGuardedSecrets(d) {
			return ci.Errorf(ci.Forbidden, "cannot run beside %s: it has environment secrets that are behind gates; "+
				"run the workflow from a protected ref, or ask a tenant admin to start it", t)
		}
		if why := v.guardedReach(d); why != "" {
			return ci.Errorf(ci.Forbidden, "cannot run beside %s: %s; run the workflow from a protected ref, or ask a tenant admin to start it", t, why)
		}
		if s := v.ProtectedSecret(d); s != nil {
			return ci.Errorf(ci.Forbidden, "cannot run beside %s: it uses %s, which a run of trust level %s cannot read", t, s.ID, r.Trust)
		}
	}
	for _, pinned := range d.Secrets {
		secret := v.PinnedSecret(pinned)
		if own && !verifies && pinned.ID.Kind != ci.SecretRegistry && secret != nil && !r.Trust.MayRead(secret) {
			return ci.Errorf(ci.Forbidden, "cannot run beside %s: it uses %s, which a run of trust level %s cannot read", t, pinned.ID, r.Trust)
		}
	}
	return nil
}

// TargetDeployment returns the deployment whose variables and secrets an attempt receives. It
// is nil for an ordinary step, and for a step beside another tenant's sandbox.
func (v *View) TargetDeployment(r *ci.Run, at *ci.Attempt) *service.Deployment {
	if at.Target == nil {
		return nil
	}
	if d := v.Deployment(TargetKey(at.Target), at.Target.Deployment); d != nil && d.Tenant == r.Tenant {
		return d
	}
	return nil
}
