package submit

import (
	"context"
	"maps"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

// leftOutOfTry says why a run of `slipway try` leaves out a step whatever it needs, or returns "".
func leftOutOfTry(try *ci.Try, s *ci.Step) string {
	switch {
	case s.Deploy != nil:
		return "it deploys"
	case s.RunsIn != "":
		return "it runs beside a deployment"
	case s.Block != nil:
		return "it waits for a user"
	case s.Trigger != nil:
		return "it starts another run"
	case len(s.IDTokens) > 0:
		return "it needs an ID token, which a try does not get"
	}
	required := slices.Clone(s.RegistryAuth)
	for _, ref := range s.AllSecrets() {
		if !ref.Optional {
			required = append(required, ref.Name)
		}
	}
	for _, name := range required {
		if try.Secret(name) == nil {
			return "it needs a secret; add --secret " + name
		}
	}
	return ""
}

// mayBeTest reports whether the result of a step can fail a pull request. A try only lists deployments, approvals and clean-up.
func mayBeTest(s *ci.Step) bool {
	return s.Deploy == nil && s.Block == nil && !s.Finally && !s.SoftFail.Any
}

// prepareTry replaces the request's workflow and Try by those of the run.
func (s *Submitter) prepareTry(ctx context.Context, req *Request) error {
	try := *req.Try
	try.Secrets = slices.Clone(try.Secrets)
	for _, name := range slices.Sorted(maps.Keys(req.SecretValues)) {
		id := ci.SecretID{Tenant: req.Tenant, Kind: ci.SecretValue, Name: name}
		sealed, err := s.cfg.Seal(ctx, req.Tenant, id.String(), req.SecretValues[name])
		if err != nil {
			return err
		}
		try.Secrets = append(try.Secrets, ci.TrySecret{Name: name, Value: &sealed})
	}
	req.Try = &try
	if req.Workflow.Actions != nil { // its evaluator leaves out the jobs
		req.Workflow = actions.ForTry(req.Workflow)
		return nil
	}
	req.Workflow, try.Untried = forTry(preview(s.cfg.Store.View(), *req))
	return nil
}

// preview returns as much of a request's run as conditions read. Submitter.check reports invalid parameters.
func preview(v *state.View, req Request) *ci.Run {
	given, _ := spec.EnvironmentParams(req.Workflow, req.Environment, req.Params)
	params, _ := spec.Params(req.Workflow, given)
	r := &ci.Run{
		Tenant: req.Tenant, Workflow: req.Workflow, Source: req.Source, Params: params, Trust: req.Trust, Environment: req.Environment,
		Skip: req.Skip, Try: req.Try, Change: req.Change, Dir: req.Dir, CreatedBy: req.Actor,
	}
	r.Unchanged, _ = unchanged(req)
	r.Vars = state.VariablesOf(v).Values(r.Tenant, "", req.Workflow.Vars)
	return r
}

// MayRun reports whether a native step may run, as far as that is known before its run starts.
func MayRun(r *ci.Run, s *ci.Step) bool {
	if r.FileSkip(s) != "" || slices.Contains(r.Skip, s.ID) || slices.Contains(r.Unchanged, s.ID) {
		return false
	}
	canBeTrue, _ := expr.Predict(r, s)
	return canBeTrue
}

// forTry returns a workflow that skips the steps which a try leaves out, and all that need them.
// A dependent would otherwise run without its deployment or approval. untried has those that may be tests.
func forTry(r *ci.Run) (_ *ci.Workflow, untried []string) {
	out := *r.Workflow
	out.Steps = slices.Clone(out.Steps)
	dependents := map[string][]*ci.Step{}
	wouldRun := map[string]bool{}
	var blocks, others []string
	for i := range out.Steps {
		s := &out.Steps[i]
		for _, need := range s.Needs {
			dependents[need] = append(dependents[need], s)
		}
		wouldRun[s.ID] = MayRun(r, s)
		why := leftOutOfTry(r.Try, s)
		switch {
		case s.Skip != "":
		case s.Variant != nil && r.Try.Excludes(s.Variant.Matrix):
			s.Skip, wouldRun[s.ID] = actions.OtherCombination, false
		case why == "":
		case !wouldRun[s.ID]: // a pull request skips it too, and still runs its dependents
			s.Skip = "a pull request would skip it"
		case s.Block != nil:
			s.Skip, blocks = why, append(blocks, s.ID)
		default:
			s.Skip, others = why, append(others, s.ID)
		}
	}
	// Without a user, a pull request does not run the steps after an approval either.
	afterBlock := skipDependents(dependents, blocks)
	leftOut := skipDependents(dependents, others)
	for i := range out.Steps {
		s := &out.Steps[i]
		if leftOut[s.ID] && !afterBlock[s.ID] && wouldRun[s.ID] && mayBeTest(s) {
			untried = append(untried, s.ID)
		}
	}
	return &out, untried
}

// skipDependents skips all steps that need one of some steps. It returns both kinds.
func skipDependents(dependents map[string][]*ci.Step, pending []string) map[string]bool {
	reached := map[string]bool{}
	for _, id := range pending {
		reached[id] = true
	}
	for ; len(pending) > 0; pending = pending[1:] {
		for _, s := range dependents[pending[0]] {
			if reached[s.ID] {
				continue
			}
			if s.Skip == "" {
				s.Skip = "it needs " + pending[0] + ", which a try leaves out"
			}
			reached[s.ID] = true
			pending = append(pending, s.ID)
		}
	}
	return reached
}

// checkUploadOfTry refuses steps that a try would leave out. It is too late to skip the run's other steps that need them.
func checkUploadOfTry(r *ci.Run, grown *ci.Workflow) error {
	if r.Try == nil {
		return nil
	}
	for i := len(r.Workflow.Steps); i < len(grown.Steps); i++ {
		s := &grown.Steps[i]
		why := leftOutOfTry(r.Try, s)
		if why != "" && s.Skip == "" {
			return ci.Errorf(ci.Forbidden, "a run of `slipway try` cannot add step %s, because %s; `slipway run --local` leaves out nothing", s.ID, why)
		}
	}
	return nil
}
