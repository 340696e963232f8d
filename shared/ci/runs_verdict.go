package ci

import "slices"

// verdicts maps step states to the run state that they cause, worst first.
var verdicts = []struct {
	run   RunState
	steps []StepState
}{
	{RunFailed, []StepState{StepFailed, StepLost}},
	{RunTimedOut, []StepState{StepTimedOut}},
	{RunExpired, []StepState{StepExpired}},
	{RunCanceled, []StepState{StepCanceled, StepNotRun}},
}

// Verdict returns the final state of a run with these finished steps. A cancel request takes precedence, then the
// worst failure, then steps that were canceled or not run. blamed lists the step states that caused the result, and
// is nil for a cancel request.
func Verdict(c *CancelRequest, steps []*StepRun) (run RunState, blamed []StepState) {
	if c != nil && c.Reason == ReasonTimeout {
		return RunTimedOut, nil
	}
	if c != nil {
		return RunCanceled, nil
	}
	// A job for another operating system does not count, unless no job has run at all.
	ran := slices.ContainsFunc(steps, func(s *StepRun) bool { return s.Result != "" })
	has := func(reason Reason) bool {
		return slices.ContainsFunc(steps, func(s *StepRun) bool { return s.Reason == reason })
	}
	for _, v := range verdicts {
		counts := func(s *StepRun) bool {
			return slices.Contains(v.steps, s.State) && (s.Reason != ReasonUnsupported || !ran)
		}
		if v.run == RunCanceled && has(ReasonHeldBack) {
			return RunFailed, []StepState{StepNotRun}
		}
		if slices.ContainsFunc(steps, counts) {
			return v.run, v.steps
		}
	}
	leftOut := has(ReasonLeftOut) || has(ReasonExcluded)
	if !ran && leftOut {
		return RunCanceled, []StepState{StepSkipped}
	}
	return RunPassed, nil
}
