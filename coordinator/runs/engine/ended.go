package engine

import (
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/hostfault"
)

// ended handles a step whose last attempt is decided: it ends or retries the step.
//
//	SUCCEEDED ---------------------------------------------> passed
//	UNACCEPTED ------------------------- free -------------> queued
//	REJECTED for unavailable files ----- free, 10 times ---> queued
//	REJECTED by a further host --------- free, 8 times ----> queued
//	REJECTED otherwise ----------------- free, 3 times ----> queued, then as retry says
//	FAILED, TIMED_OUT, LOST, CANCELED -- as retry says ----> queued
//	FAILED -> failed | soft_failed   TIMED_OUT -> timed_out   LOST -> lost
func (p *pass) ended(i int, a *ci.Attempt) bool {
	s, def := p.run.Steps[i], p.def(i)
	outcome := a.Decided()
	complete := a.State.Terminal() || !def.DecidesAtFinal()
	if outcome == ci.AttemptSucceeded && complete {
		return p.end(i, ci.StepPassed, ci.ReasonNone, a.Message, a.ID)
	}
	if s.SkipNote != "" {
		return p.end(i, ci.StepSkipped, ci.ReasonSkippedByUser, s.SkipNote, a.ID)
	}
	if reason, ok := p.stopping(i, a); ok {
		return p.stopped(i, a, reason)
	}
	if re := planRetry(def, s); re.again {
		return p.queue(i, re)
	}
	return p.endAs(i, a, failure(a).reason)
}

// stopping returns the reason if the step must not be retried.
func (p *pass) stopping(i int, a *ci.Attempt) (ci.Reason, bool) {
	if reason, ok := p.canceling(i); ok {
		return reason, true
	}
	if stopRequested(a) {
		return a.WantReason, true
	}
	if a.State == ci.AttemptCanceled && a.Agent == "" {
		return a.Reason, true // canceled in the queue
	}
	if p.failedFast(i) {
		return ci.ReasonFailFast, true
	}
	return ci.ReasonNone, false
}

// stopped ends a step whose attempt ended after a request to stop. The attempt's own failure or timeout takes
// precedence.
func (p *pass) stopped(i int, a *ci.Attempt, reason ci.Reason) bool {
	switch outcome := a.Decided(); {
	case a.Want == ci.WantTimeout && a.AcceptedTime > 0 && outcome != ci.AttemptFailed:
		message := a.Message
		_, byRun := p.canceling(i)
		if !byRun {
			message = overLimitMessage
		}
		return p.end(i, ci.StepTimedOut, ci.ReasonTimeout, message, a.ID)
	case outcome == ci.AttemptFailed, outcome == ci.AttemptTimedOut,
		outcome == ci.AttemptLost && a.Want == ci.WantRun && reason == ci.ReasonFailFast:
		return p.endAs(i, a, failure(a).reason)
	default:
		return p.end(i, ci.StepCanceled, reason, a.Message, a.ID)
	}
}

// endAs ends a step with its attempt's outcome.
func (p *pass) endAs(i int, a *ci.Attempt, reason ci.Reason) bool {
	outcome := a.Decided()
	if outcome == ci.AttemptCanceled {
		return p.end(i, ci.StepCanceled, reason, a.Message, a.ID)
	}
	st := ci.StepFailed
	switch outcome {
	case ci.AttemptTimedOut:
		st = ci.StepTimedOut
	case ci.AttemptLost:
		st = ci.StepLost
	default: // failed, or rejected without a retry
	}
	if p.def(i).Placed(a).SoftFail.Covers(a.ExitCode, a.Exited && outcome == ci.AttemptFailed) {
		st = ci.StepSoftFailed
	}
	return p.end(i, st, reason, a.Message, a.ID)
}

// fault is what a retry rule matches.
type fault struct {
	reason ci.Reason
	code   int
	exited bool
}

// failure returns why an attempt did not succeed.
func failure(a *ci.Attempt) fault {
	f := fault{reason: a.Reason, code: a.ExitCode, exited: a.Exited && a.Decided() == ci.AttemptFailed}
	if f.reason != ci.ReasonNone {
		return f
	}
	switch a.Decided() {
	case ci.AttemptTimedOut:
		f.reason = ci.ReasonTimeout
	case ci.AttemptLost, ci.AttemptUnaccepted:
		f.reason = ci.ReasonAgentLost
	case ci.AttemptRejected:
		f.reason = ci.ReasonInfra
	case ci.AttemptCanceled:
		f.reason = ci.ReasonCanceledUser
	default:
		f.reason = ci.ReasonExitCode
	}
	return f
}

// maxRejected is how often an attempt that never started is retried without a retry rule.
const maxRejected = 3

// maxFurtherHosts is how many hosts after the first may reject a step without using up its retries.
// The scheduler repeats a host only if no other is left, so a step that gets this far is at fault itself.
// A host that was started for the attempt is not among them, or an outage would buy that many machines.
const maxFurtherHosts = 8

// rejectedBackoff is the delay before those retries. It lets a registry recover, but still reports a wrong image name
// soon.
var rejectedBackoff = ci.Backoff{Initial: time.Second, Factor: 2}

// maxUnavailable is how often a step is queued again for files that it could not fetch. The scheduler holds it while their host
// is unreachable, so that outage counts once, however long it is. The limit is for a host that cannot upload them.
const maxUnavailable = 10

// unavailableBackoff spreads those attempts over a short outage of the bucket.
var unavailableBackoff = ci.Backoff{Initial: time.Second, Factor: 2, Max: time.Minute}

// retry says whether and how a step is retried after its last attempt.
type retry struct {
	again bool
	after time.Duration
	other bool // prefer another agent
	cpu   int64
	mem   int64
}

// resources returns what the next attempt asks for.
func (r retry) resources(base ci.Resources) ci.Resources {
	base.MilliCPU, base.Memory = max(base.MilliCPU, r.cpu), max(base.Memory, r.mem)
	return base
}

// planRetry replays the attempts of a step's current generation, and returns whether its rules allow another. Each
// attempt uses the first rule that matches its failure and has not reached its limit.
func planRetry(def *ci.Step, s *ci.StepRun) retry {
	var (
		re          retry
		rejected    int
		unavailable int
		hosts       []ci.AgentID // that have rejected the step
		used        = make([]int, len(def.Retry))
	)
	for _, a := range s.Attempts {
		if a.Generation != s.Generation {
			continue
		}
		re.again, re.after, re.other = false, 0, false
		f := failure(a)
		// An empty list of rules means no retry at all, not even of these.
		movable := hostfault.Movable(a) && len(def.Retry) > 0
		further := false
		if movable && !slices.Contains(hosts, a.Agent) {
			further = len(hosts) > 0 && len(hosts) <= maxFurtherHosts && !a.NewHost
			hosts = append(hosts, a.Agent)
		}
		switch {
		case a.Decided() == ci.AttemptUnaccepted:
			re.again, re.other = true, true
		case f.reason == ci.ReasonFilesUnavailable && unavailable < maxUnavailable:
			re.again = true
			re.after = unavailableBackoff.After(unavailable)
			unavailable++
		case f.reason == ci.ReasonNeedsCleanBuild && len(def.Retry) > 0: // the next attempt builds clean
			re.again = true
		case further && hostfault.Likely(a):
			re.again = true
			re.other = true
			re.after = rejectedBackoff.Initial
		case movable && rejected < maxRejected:
			re.again, re.other, re.after = true, true, rejectedBackoff.After(rejected)
			rejected++
		default:
			re.apply(def.Retry, used, f)
		}
	}
	return re
}

func (r *retry) apply(rules []ci.RetryRule, used []int, f fault) {
	for k := range rules {
		rule := &rules[k]
		if !ruleMatches(rule, f) || used[k] >= rule.Limit {
			continue
		}
		r.again, r.after = true, rule.Backoff.After(used[k])
		r.other = rule.Different || f.reason == ci.ReasonAgentLost || f.reason == ci.ReasonAgentShutdown
		r.mem, r.cpu = max(r.mem, rule.Memory), max(r.cpu, rule.MilliCPU)
		used[k]++
		return
	}
}

// ruleMatches reports whether a rule covers the failure.
func ruleMatches(rule *ci.RetryRule, f fault) bool {
	if slices.Contains(rule.On, f.reason) {
		return true
	}
	return f.exited && slices.Contains(rule.ExitCodes, f.code)
}
