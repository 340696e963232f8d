package submit

import (
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

// leftOutOfTry says why a run of `slipway try` leaves out a step whatever it needs, or returns "".
func leftOutOfTry(s *ci.Step) string {
	switch {
	case s.Deploy != nil:
		return "it deploys"
	case s.RunsIn != "":
		return "it runs beside a deployment"
	case s.Block != nil:
		return "it waits for a user"
	case s.Trigger != nil:
		return "it starts another run"
	}
	return ""
}

// forTry returns a workflow that skips the steps which a try leaves out, and all that need them.
// A dependent would otherwise run without its deployment or approval.
func forTry(w *ci.Workflow) *ci.Workflow {
	out := *w
	out.Steps = slices.Clone(w.Steps)
	dependents := map[string][]*ci.Step{}
	reached := map[string]bool{}
	var pending []string
	for i := range out.Steps {
		s := &out.Steps[i]
		for _, need := range s.Needs {
			dependents[need] = append(dependents[need], s)
		}
		why := leftOutOfTry(s)
		if why != "" && s.Skip == "" {
			s.Skip = why
			reached[s.ID] = true
			pending = append(pending, s.ID)
		}
	}
	for ; len(pending) > 0; pending = pending[1:] {
		for _, s := range dependents[pending[0]] {
			if !reached[s.ID] {
				s.Skip = "it needs " + pending[0] + ", which a try leaves out"
				reached[s.ID] = true
				pending = append(pending, s.ID)
			}
		}
	}
	return &out
}

// checkUploadOfTry refuses steps that a try would leave out. It is too late to skip the run's other steps that need them.
func checkUploadOfTry(r *ci.Run, grown *ci.Workflow) error {
	if r.Try == nil {
		return nil
	}
	for i := len(r.Workflow.Steps); i < len(grown.Steps); i++ {
		s := &grown.Steps[i]
		why := leftOutOfTry(s)
		if why != "" && s.Skip == "" {
			return ci.Errorf(ci.Forbidden, "a run of `slipway try` cannot add step %s, because %s; use `slipway run --local` with the workflow's name", s.ID, why)
		}
	}
	return nil
}
