package submit

import (
	"context"
	"fmt"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// checkHostAccess refuses a run with a step that needs host access and could get
// it in no pool. The scheduler enforces the rule for each placement, which covers
// executors that a template selects and grants that change later.
func checkHostAccess(v *state.View, req Request, t *ci.Tenant) error {
	if slices.ContainsFunc(v.Pools(), func(p *ci.Pool) bool { return p.Serves(t.ID) && t.HasHostAccess(req.Trust, *p) }) {
		return nil
	}
	for i := range req.Workflow.Steps {
		s := &req.Workflow.Steps[i]
		leftOut := s.Skip != "" || req.Workflow.Environment(req.Environment).Skips(s) || slices.Contains(req.Skip, s.ID) || len(req.Only) > 0 && !slices.Contains(req.Only, s.ID)
		if !s.NeedsHost() || leftOut || s.If != "" {
			continue
		}
		need, hint := "runs as a process on the host", ""
		if s.Docker.Reaches() {
			need, hint = fmt.Sprintf("has docker: %s, which gives it the host", s.Docker), "; "+ci.PrivateEngineHint
		}
		if req.Trust == ci.TrustUntrusted {
			return ci.FieldErrorf(ci.Forbidden, "workflow_yaml",
				"cannot submit a run of %s: step %s (line %d) %s, and Dependabot and pull requests from forks have no host access%s",
				req.Workflow.Name, s.ID, s.Line, need, hint)
		}
		return ci.FieldErrorf(ci.Forbidden, "workflow_yaml",
			"cannot submit a run of %s: step %s (line %d) %s, and tenant %s has neither a pool of its own nor the grant %s%s; "+
				"an administrator can run `slipway tenant grant %[5]s %[6]s`",
			req.Workflow.Name, s.ID, s.Line, need, t.ID, ci.GrantHostAccess, hint)
	}
	return nil
}

// sealLogin encrypts the credentials that were part of a run's repository URL.
// It returns nil when there were none or no step checks the repository out.
func (s *Submitter) sealLogin(ctx context.Context, req Request, src ci.Source, login string) (*ci.Sealed, error) {
	checksOut := slices.ContainsFunc(req.Workflow.Steps, func(s ci.Step) bool { return !s.Checkout.Disabled || s.Actions != nil })
	if login == "" || !checksOut {
		return nil, nil
	}
	if len(login) > maxName {
		return nil, ci.FieldErrorf(ci.Invalid, "repo", "the login in the repository URL has %d bytes, the maximum is %d", len(login), maxName)
	}
	if s.cfg.Seal == nil {
		return nil, ci.FieldErrorf(ci.Unsupported, "repo", "this server cannot store the password of a repository URL")
	}
	sealed, err := s.cfg.Seal(ctx, req.Tenant, ci.RepoLoginPurpose(src.Repo), []byte(login))
	return &sealed, err
}

// checkSelection refuses a selection of steps that leaves out a guarded block while
// a step that waits for it takes part, and one that would skip a selected step.
func checkSelection(req Request) error {
	w := req.Workflow
	if len(req.Only)+len(req.Skip) == 0 {
		return nil
	}
	left := state.NewRun(&ci.Run{Only: req.Only, Skip: req.Skip, Environment: req.Environment}, w, ci.System, state.Stamp{})
	for i := range w.Steps {
		if !w.Steps[i].Guarded() || left.FileSkip(&w.Steps[i]) != "" || left.Steps[i].State != ci.StepSkipped {
			continue
		}
		for _, j := range state.Dependents(left, i) {
			if left.Steps[j].State != ci.StepSkipped {
				return ci.FieldErrorf(ci.Forbidden, "skip", "cannot leave out step %s: step %s needs its approval", w.Steps[i].ID, w.Steps[j].ID)
			}
		}
	}
	return checkOnly(req, left)
}
