package submit

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

// recordInput starts a new run's record of manual input, and ends the run's protection
// if a member's free text can select the image of a step.
func recordInput(v *state.View, req Request, run *ci.Run) {
	draft := state.NewRun(run, req.Workflow, req.Actor, state.Stamp{})
	if req.Upstream != nil {
		run.Manual = req.Upstream.InputsFor(run.Tenant)
	}
	for _, in := range draft.ManualInputs() {
		in.Admin = req.Admin
		run.Manual = append(run.Manual, in)
	}
	run.Role = roleOf(req.Workflow, req.Admin)
	// The parameters of a trigger step's run may be its parent's free text.
	free := ci.FreeTextNames(req.Workflow.Params, draft.ChosenParams())
	if run.Trust != ci.TrustProtected || len(free) == 0 || !slices.ContainsFunc(run.Manual, ci.ManualInput.Unchecked) {
		return
	}
	if step := SelectedImage(v, draft, "", free); step != nil {
		run.Trust = ci.TrustMember
		message := fmt.Sprintf("the run is not protected, because a parameter with free text can select the image of step %s or its workdir; "+
			"limit the parameter with options or a pattern, or ask a tenant admin to start the run", step.ID)
		if step.Actions != nil {
			message = fmt.Sprintf("the run is not protected, because the text of the input %s can become part of a script; "+
				"give the input the type choice, boolean or number, or ask a tenant admin to start the run", free[0])
		}
		run.Warnings = append(slices.Clip(run.Warnings), ci.Warning{
			File: cmp.Or(req.Trigger, &ci.Trigger{}).File, Line: step.Line, Column: 1, Code: "unprotected_run",
			Message: message,
		})
	}
}

// roleOf returns ci.Run.Role. A workflow with a deploy step has one too, because it may upload a step with runs_in.
func roleOf(w *ci.Workflow, admin bool) ci.Role {
	switch {
	case !slices.ContainsFunc(w.Steps, func(s ci.Step) bool { return s.RunsIn != "" || s.Deploy != nil }):
		return ""
	case admin:
		return ci.RoleAdmin
	}
	return ci.RoleMember
}

// SelectedImage returns a step whose code can come from the named free text, or nil. The names are
// parameters, or the fields of block if that is set. Scripts are never templated, so an image, a workdir and the
// inputs of a build are the only ways for a value to select code. Any step can copy the text to an output, so an
// image from an output counts too, if the run has secrets that such code must not read. Every job of a GitHub
// Actions workflow counts, because its scripts and actions can have any input in their text.
func SelectedImage(v *state.View, r *ci.Run, block string, names []string) *ci.Step {
	isProtected := func(s *ci.Secret) bool { return s.Protected }
	sensitive := r.Promotion() != nil || slices.ContainsFunc([]ci.SecretKind{ci.SecretValue, ci.SecretRegistry, ci.SecretGit},
		func(kind ci.SecretKind) bool { return slices.ContainsFunc(v.Secrets(r.Tenant, kind), isProtected) })
	sensitive = sensitive || slices.ContainsFunc(state.LinkSecrets(v, r.Tenant), isProtected)
	env := expr.NewEnv(r.Workflow)
	selects := func(image string) bool {
		refs, _ := env.Check(expr.Text, image) // the parser has reported errors
		return slices.ContainsFunc(refs, func(ref expr.Ref) bool {
			source := block == "" && ref.Root == "params" || ref.Out && ref.Step == block
			return source && (ref.Name == "" || slices.Contains(names, ref.Name)) || ref.Out && sensitive
		})
	}
	for i := range r.Workflow.Steps {
		s := &r.Workflow.Steps[i]
		if s.Actions != nil || selects(s.Workdir) || slices.ContainsFunc(s.Build.Templates(), selects) {
			return s
		}
		if selects(s.Image) || slices.ContainsFunc(s.Services, func(svc ci.StepService) bool { return selects(svc.Image) }) {
			return s
		}
	}
	return nil
}
