package state

import (
	"fmt"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

func init() { addOp[OpenShell](6) }

// OpenShell records a command that is about to run in an attempt: in the audit log, and as manual input.
type OpenShell struct {
	Run      ci.RunID
	Step     string
	Attempt  ci.AttemptID
	Command  []string `json:",omitempty"` // empty for the image's shell
	Terminal bool     `json:",omitempty"`
	// Admin is set if the actor is an admin of the run's tenant.
	Admin bool `json:",omitempty"`
	// AuditRepeat makes the audit entry of a debug run say whether the step's command runs before this one.
	AuditRepeat bool `json:",omitempty"`
}

// Name returns "step.shell".
func (*OpenShell) Name() string { return "step.shell" }

func (o *OpenShell) apply(x *tx) error {
	r, i, j, err := x.attempt(o.Run, o.Step, o.Attempt)
	if err != nil {
		return err
	}
	at := r.Steps[i].Attempts[j]
	err = AuthorizeShell(r, o.Step, x.actor, o.Admin)
	if err != nil {
		return err
	}
	if at.State < ci.AttemptAccepted || at.Decided() != 0 {
		return ci.Errorf(ci.Conflict, "attempt %d of step %s is not running", at.Number, o.Step)
	}
	command := quoteCommand(o.Command)
	if len(command) > maxAudited {
		return ci.FieldErrorf(ci.Invalid, "command",
			"the command must have at most %d bytes, so that the audit log holds all of it; pass a longer script on standard input", maxAudited)
	}
	input := ci.ManualInput{Kind: ci.InputShell, By: x.actor, What: "opened a shell in step " + o.Step, FreeText: true, Admin: o.Admin}
	var inputs []ci.ManualInput
	if !slices.ContainsFunc(r.Manual, input.Repeats) {
		inputs = append(inputs, input)
	}
	err = x.checkInputLimit(r, inputs)
	if err != nil {
		return err
	}
	e := x.edit(r)
	e.attempt(i, j).Shell = true
	e.recordInput(r, &Supplier{Admin: o.Admin}, inputs...)
	e.save()
	target := fmt.Sprintf("attempt %d", at.Number)
	if o.Terminal {
		target += ", with a terminal"
	}
	entry := ci.AuditEntry{Tenant: r.Tenant, Run: r.ID, Step: o.Step, SHA: r.Source.SHA, Before: target, After: command}
	if r.Debug != nil {
		entry.Reason = "debug run of " + string(r.Debug.Run)
	}
	if o.AuditRepeat {
		entry.Reason += describeRepeat(r.Workflow.Steps[i].Debug, at)
	}
	x.record(entry, true)
	return nil
}

// describeRepeat says whether an attempt's next shell runs the step's command, as only the first of a debug run can.
func describeRepeat(debug *ci.DebugStep, at *ci.Attempt) string {
	switch {
	case debug == nil:
		return ""
	case debug.NoRun:
		return "; the step's command did not run"
	case at.Shell:
		return "; the step's command ran before an earlier shell"
	}
	return "; the step's command ran first"
}

// CheckShellStep returns why a step of this kind can have no shell, or nil.
func CheckShellStep(def *ci.Step) error {
	switch {
	case !def.OnAgent():
		return ci.FieldErrorf(ci.Invalid, "step", "step %s runs on no host, so it has no shell", def.ID)
	case def.ForgeRunner != nil:
		return ci.FieldErrorf(ci.Invalid, "step", "step %s is a runner, whose job has the forge's secrets, so it has no shell", def.ID)
	case def.Build != nil:
		return ci.FieldErrorf(ci.Invalid, "step", "step %s builds an image, so it has no shell; run `docker build` in a step with `docker: private`", def.ID)
	}
	return nil
}

// AuthorizeShell returns why a member or an admin of a run's tenant may not use a shell in one of its steps, or nil.
func AuthorizeShell(r *ci.Run, step string, by ci.Actor, admin bool) error {
	why := whyShellNeedsAdmin(r, r.Step(step), by)
	if why == "" || admin {
		return nil
	}
	return ci.Errorf(ci.Forbidden, "a shell in step %s of run %s needs the role admin in tenant %s, because %s; "+
		"once the step has finished, `slipway step shell` starts a debug run for any member", step, r.ID, r.Tenant, why)
}

// whyShellNeedsAdmin names what the step has, or can pass to later steps, beyond a step of a member's own branch.
func whyShellNeedsAdmin(r *ci.Run, s *ci.StepRun, by ci.Actor) string {
	// An attempt keeps its secrets when its run loses protection.
	protected := slices.ContainsFunc(s.Attempts, func(a *ci.Attempt) bool { return a.Live() && a.Trust == ci.TrustProtected })
	granted := slices.ContainsFunc(s.Attempts, func(a *ci.Attempt) bool { return a.Target != nil && a.Target.Granted })
	hasEnvironment := slices.ContainsFunc(r.Steps, func(other *ci.StepRun) bool { return other.Environment != "" })
	switch {
	case r.Trust == ci.TrustProtected || protected:
		return "the run is protected"
	case r.Promotion() != nil || r.Target != nil || granted || hasEnvironment:
		return "the run deploys or verifies a service"
	case r.Role == ci.RoleAdmin:
		return "the run can reach deployments with an admin's rights"
	case r.Debug != nil && r.CreatedBy != by:
		return "it is the debug run of " + r.CreatedBy.Name
	case r.RepoLogin != nil && r.CreatedBy != by:
		return "the run has the repository credentials of " + r.CreatedBy.Name
	case r.HasOwnCredentials() && r.CreatedBy != by:
		return "the run has secrets that " + r.CreatedBy.Name + " supplied"
	case len(s.Override.Env) > 0 && s.Override.By != by:
		return "the step has variables that " + s.Override.By.Name + " supplied"
	}
	return ""
}

// refuseInDebugRun keeps a debug run to the one execution of its step.
func refuseInDebugRun(r *ci.Run, action string) error {
	if r.Debug == nil {
		return nil
	}
	return ci.Errorf(ci.Conflict, "cannot %s run %s: it is a debug run; start another with `slipway step shell %s/%s`", action, r.ID, r.Debug.Run, r.Steps[0].ID)
}
