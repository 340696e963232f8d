package engine

import (
	"fmt"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// finish ends a run whose steps have all finished.
func (p *pass) finish() {
	st, reason, message := verdict(p.run)
	p.ops = append(p.ops, &state.SetRun{Run: p.run.ID, State: st, Reason: reason, Message: message})
}

// verdict says how the run ends, and why.
func verdict(r *ci.Run) (ci.RunState, ci.Reason, string) {
	st, blamed := ci.Verdict(r.Cancel, r.Steps)
	if c := r.Cancel; c != nil {
		return st, c.Reason, c.Note
	}
	reason, message := blame(r, blamed)
	if r.Debug != nil {
		message = r.Steps[0].Message
	}
	unsupported := withReason(r, ci.ReasonUnsupported)
	leftOut := withReason(r, ci.ReasonLeftOut, ci.ReasonExcluded)
	switch {
	case st == ci.RunFailed && slices.Contains(blamed, ci.StepNotRun):
		return st, ci.ReasonHeldBack, withReason(r, ci.ReasonHeldBack) + " did not run, because Slipway cannot run " + unsupported +
			"; run or link with --leave-out-unsupported"
	case st == ci.RunCanceled && slices.Contains(blamed, ci.StepSkipped):
		return st, ci.ReasonUnsupported, "left out: " + leftOut
	case st == ci.RunPassed && leftOut != "" && unsupported != "":
		message = "left out: " + leftOut + "; not run: " + unsupported
	case st == ci.RunPassed && leftOut != "":
		message = "left out: " + leftOut
	case st == ci.RunPassed && unsupported != "":
		message = "not run: " + unsupported
	}
	return st, reason, message
}

// withReason names the steps that have ended for one of the reasons.
func withReason(r *ci.Run, reasons ...ci.Reason) string {
	var names []string
	for _, s := range r.Steps {
		if slices.Contains(reasons, s.Reason) {
			names = append(names, s.ID)
		}
	}
	if len(names) > maxBlamed {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxBlamed], ", "), len(names)-maxBlamed)
	}
	return strings.Join(names, ", ")
}

// failureOf returns a step's exit code if that has failed it, and otherwise its reason.
func failureOf(s *ci.StepRun) string {
	last := s.Last()
	if s.Reason == ci.ReasonExitCode && last != nil && last.Exited {
		return fmt.Sprintf("exit code %d", last.ExitCode)
	}
	return string(s.Reason)
}

// maxBlamed is how many steps a run's message names.
const maxBlamed = 5

// blame names the steps in one of the states, with the first reason that is not
// the fleet's fault, if there is one.
func blame(r *ci.Run, states []ci.StepState) (reason ci.Reason, message string) {
	var names []string
	more := 0
	for _, s := range r.Steps {
		if !slices.Contains(states, s.State) {
			continue
		}
		if names == nil || reason.Infrastructure() && !s.Reason.Infrastructure() {
			reason = s.Reason
		}
		if len(names) < maxBlamed {
			names = append(names, s.ID+": "+failureOf(s))
		} else {
			more++
		}
	}
	message = strings.Join(names, ", ")
	if more > 0 {
		message += fmt.Sprintf(" and %d more", more)
	}
	return reason, message
}
