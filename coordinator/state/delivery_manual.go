package state

import (
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// maxManualInputs bounds a run's record. Inherited entries may exceed it by one for each person.
const maxManualInputs = 200

// Supplier describes the sender of a command that carries manual input. Its presence also raises
// the cluster's level, without which the input is not recorded.
type Supplier struct {
	// Admin is set if the actor is an admin of the run's tenant.
	Admin bool `json:",omitempty"`
	// Unprotect is set if the input can select a step's image, which ends the run's protection.
	Unprotect bool `json:",omitempty"`
}

// checkInputLimit refuses manual input that the run's record cannot hold.
func (x *tx) checkInputLimit(r *ci.Run, inputs []ci.ManualInput) error {
	if x.t.level.Level >= 4 && len(inputs) > 0 && len(r.Manual)+len(inputs) > maxManualInputs {
		return ci.Errorf(ci.Conflict, "run %s has reached the limit of %d manual inputs; start a new run", r.ID, maxManualInputs)
	}
	return nil
}

// recordInput appends to the record of a run that was like before when the command began. It also
// stores the entries of an older run, which are derived from fields that the command may overwrite.
// It returns the new entries as a suffix for the audit log.
func (e *edit) recordInput(before *ci.Run, by *Supplier, inputs ...ci.ManualInput) string {
	if e.x.t.level.Level < 4 {
		return ""
	}
	record := slices.Clone(before.ManualInputs())
	for _, in := range inputs {
		if in.Run == "" {
			in.At, in.Admin = e.x.stamp.Wall, by != nil && by.Admin
		}
		// A full record still takes what decides something: another person, or unchecked text.
		if len(record) < maxManualInputs || !slices.ContainsFunc(record, func(o ci.ManualInput) bool {
			return o.By == in.By && o.Unchecked() == in.Unchecked()
		}) {
			record = append(record, in)
		}
	}
	e.run.Manual = record
	if by != nil && by.Unprotect && e.run.Trust == ci.TrustProtected {
		e.run.Trust = ci.TrustMember
	}
	return auditInputs(inputs)
}

func auditInputs(inputs []ci.ManualInput) string {
	var text strings.Builder
	for _, in := range inputs {
		text.WriteString("; " + in.String())
	}
	return text.String()
}

// retryInputs returns the manual input of a retry that opens the steps in set.
func (o *RetryRun) retryInputs(r *ci.Run, by ci.Actor, set steps) (inputs []ci.ManualInput) {
	named, after := o.named(r), allDependents(r, set)
	override := ci.Override{Params: o.Params, Env: o.Env, By: by}
	for i, s := range r.Steps {
		if set[i] {
			override.Alone = slices.Contains(named, s.ID) && !after[i]
			inputs = append(inputs, r.RetryInputs(i, override)...)
			override.Params, override.Env = nil, nil // once for all steps
		}
	}
	return inputs
}

// checkApproved keeps a member from changing the parameters of a protected run around a guarded block that has passed.
func (o *RetryRun) checkApproved(r *ci.Run, set steps) error {
	if o.Supplier == nil || o.Supplier.Admin || len(o.Params) == 0 || r.Trust != ci.TrustProtected {
		return nil
	}
	after := allDependents(r, set)
	for i, s := range r.Steps {
		if !r.Workflow.Steps[i].Guarded() || s.State != ci.StepPassed || set[i] {
			continue
		}
		if after[i] || slices.ContainsFunc(Dependents(r, i), func(j int) bool { return set[j] }) {
			return ci.FieldErrorf(ci.Forbidden, "params", "cannot retry run %s with other parameters: step %s was approved without them; "+
				"retry it too, with --from", r.ID, s.ID)
		}
	}
	return nil
}

// inheritInput records the manual input of a run that a trigger step has waited for.
func (e *edit) inheritInput(parent *ci.Run, id ci.RunID) {
	child := e.x.view().Run(id)
	if child == nil {
		return
	}
	known := parent.ManualInputs()
	inputs := slices.DeleteFunc(child.InputsFor(parent.Tenant), func(in ci.ManualInput) bool {
		return in.Run == parent.ID || slices.ContainsFunc(known, in.Repeats)
	})
	if len(inputs) > 0 {
		e.recordInput(parent, nil, inputs...)
	}
}

// ReleaseInputs returns the manual input of the run that built a release, up to that time.
// A release that an older coordinator created stores none, so its run answers until it is archived.
func (v *View) ReleaseInputs(r *service.Release) []ci.ManualInput {
	run := v.Run(r.Run)
	if len(r.Manual) > 0 || run == nil {
		return r.Manual
	}
	return slices.DeleteFunc(slices.Clone(run.ManualInputs()), func(in ci.ManualInput) bool {
		return in.At.IsZero() || in.At.After(r.CreatedAt)
	})
}

// noteWorkflowSecrets records the environment secrets that a promotion's new run may use, so that the service's gates follow them.
func (x *tx) noteWorkflowSecrets(r *ci.Run) {
	if x.t.level.Level < 4 || r.Promotion() == nil || r.Target == nil {
		return
	}
	v, key := x.view(), TargetKey(r.Target)
	known := v.Pipeline(key.Service).Stages[key.Environment].WorkflowSecrets
	var names []string
	for i := range r.Workflow.Steps {
		for _, ref := range r.Workflow.Steps[i].AllSecrets() {
			id := ci.SecretID{Tenant: r.Tenant, Kind: ci.EnvironmentSecret(key.Environment), Name: ref.Name}
			if !slices.Contains(known, id.Name) && !slices.Contains(names, id.Name) && v.Secret(id) != nil && v.withheld(r, id) == "" {
				names = append(names, id.Name)
			}
		}
	}
	if len(names) > 0 {
		x.editStage(key, func(s *promotion.Stage) { s.WorkflowSecrets = latest(maxWorkflowSecrets, known, names...) })
	}
}
