package supervisor

import (
	"cmp"
	"errors"
	"fmt"
	"syscall"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/base/scriptshell"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// exitOutcome returns the outcome of a step that exited by itself. Unless the step completes by exit only,
// its final report takes precedence over the exit code, so a reported failure overrides exit 0.
func exitOutcome(e runtime.Exit, c ci.Completion, r *logpath.Report) Outcome {
	o := Outcome{Exited: true, ExitCode: e.Code}
	switch {
	case e.Reason == ci.ReasonDockerRestarted || e.Reason == ci.ReasonInfra || e.Reason == ci.ReasonSelfFenced:
		// The step's own result is unknown, and the step is not at fault.
		o = Outcome{State: ci.AttemptLost, Reason: e.Reason, Message: e.Message}
	case c != ci.CompletionExit && r != nil && r.State.Final():
		o.State, o.Reason, o.Message = reportedResult(*r)
	case e.Reason != ci.ReasonNone:
		o.State, o.Reason, o.Message = ci.AttemptFailed, e.Reason, e.Message
	case e.Code != 0:
		o.State, o.Reason, o.Message = ci.AttemptFailed, ci.ReasonExitCode, fmt.Sprintf("exit code %d", e.Code)
		cause := cmp.Or(e.Message, scriptshell.ExplainExit(e.Code)) // the runtime may know it, such as a missing executable
		if cause != "" {
			o.Message += ": " + cause
		}
	case c == ci.CompletionReport:
		o.State, o.Reason, o.Message = ci.AttemptFailed, ci.ReasonNoReport,
			"the step ended without a final report: write SUCCESS to $SLIPWAY_REPORT_DIR/complete or to $LOG_PATH/complete"
	default:
		o.State = ci.AttemptSucceeded
	}
	return o
}

// reportedResult returns the state, reason and message for a step's final report.
func reportedResult(r logpath.Report) (ci.AttemptState, ci.Reason, string) {
	if r.State == logpath.ReportFailed {
		message := r.Message
		if message == "" {
			message = "the step reported a failure"
		}
		return ci.AttemptFailed, ci.ReasonReportedFailure, message
	}
	return ci.AttemptSucceeded, ci.ReasonNone, r.Message
}

// canceledOutcome returns the outcome of an attempt that the coordinator has canceled or timed out.
func canceledOutcome(w ci.Want, reason ci.Reason) Outcome {
	if w == ci.WantTimeout {
		if reason == ci.ReasonNone {
			reason = ci.ReasonTimeout
		}
		return Outcome{State: ci.AttemptTimedOut, Reason: reason, Message: "stopped: the step timed out"}
	}
	if reason == ci.ReasonNone {
		reason = ci.ReasonCanceledUser
	}
	return Outcome{State: ci.AttemptCanceled, Reason: reason, Message: "canceled"}
}

// rejectedOutcome returns the outcome of an attempt that failed before its command ran.
func rejectedOutcome(err error) Outcome {
	return Outcome{State: ci.AttemptRejected, Reason: reasonOf(err), Message: truncateText(err.Error(), maxMessage)}
}

// withReason attaches the reason that users see to an error, unless it already has one.
func withReason(reason ci.Reason, err error) error {
	_, isProblem := errors.AsType[*runtime.Problem](err)
	if err == nil || isProblem {
		return err
	}
	return &runtime.Problem{Reason: reason, Err: err}
}

// reasonOf returns the reason attached to an error, by default ReasonInfra. A full disk overrides any other
// reason.
func reasonOf(err error) ci.Reason {
	p, isProblem := errors.AsType[*runtime.Problem](err)
	switch {
	case errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT):
		return ci.ReasonDiskFull
	case isProblem && p.Reason != ci.ReasonNone:
		return p.Reason
	default:
		return ci.ReasonInfra
	}
}
