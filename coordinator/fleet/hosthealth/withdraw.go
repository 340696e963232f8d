package hosthealth

import (
	"context"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// The pause between the checks of a withdrawn host doubles from firstInterval to maxInterval.
	firstInterval = 10 * time.Second
	maxInterval   = 5 * time.Minute
	// unconfirmedInterval is the first pause if no check has shown the fault, so that the first check will pass.
	unconfirmedInterval = time.Minute
	// relapseWithin is how long after its return a host continues with the pause that it had.
	relapseWithin = 30 * time.Minute
)

// judge withdraws a host if the evidence is enough.
func (t *term) judge(ctx context.Context, v *state.View, a *ci.Agent, n *notes) error {
	now := t.Now()
	t.mu.Lock()
	suspicion := t.ledger.suspicion(a.ID, now)
	proof := t.ledger.proof(a.ID, now)
	slow := t.slowUploaders(now)
	t.mu.Unlock()
	hasSymptom := slow[a.ID] || lostNetwork(a)
	rested := n.checked == 0 || now.Sub(n.checked) >= symptomCheckEvery
	checkDue := hasSymptom && rested
	suspected := suspicion != nil || proof != nil || checkDue
	if !suspected || a.Status() != ci.AgentReady {
		return nil
	}
	if v.WithdrawalsLeft(a.Pool) < 1 {
		t.spare(a, n, suspicion != nil || proof != nil)
		return nil
	}
	n.capped = false
	if suspicion != nil {
		w, err := t.confirm(ctx, suspicion)
		if err != nil {
			return err
		}
		if w != nil {
			return t.withdraw(ctx, a, n, *w)
		}
		t.mu.Lock()
		t.ledger.dismiss(a.ID, now)
		t.mu.Unlock()
	}
	if proof != nil {
		return t.withdraw(ctx, a, n, proof.withdrawal(unconfirmedInterval))
	}
	if checkDue {
		n.checked = now
		return t.judgeSymptom(ctx, v, a, n, slow)
	}
	return nil
}

// spare discards the evidence against a host that cannot be withdrawn. It may have been repaired by the time it can.
func (t *term) spare(a *ci.Agent, n *notes, blamed bool) {
	if blamed && !n.capped {
		t.Log.Warn("a host keeps failing steps that others can start, and stays because at most half of a pool is withdrawn", "agent", a.Name)
		n.capped = true
	}
	n.checked = t.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.ledger.reset(a.ID, t.Now())
}

// confirm returns the withdrawal for a blame if the fault is still there, and on that host only.
func (t *term) confirm(ctx context.Context, b *blame) (*ci.Withdrawal, error) {
	suspect := subject{agent: b.failed.Agent, attempt: state.AttemptRef{Run: b.run, Step: b.step, Attempt: b.failed.ID}}
	control := subject{agent: b.witness.Agent, attempt: state.AttemptRef{Run: b.run, Step: b.step, Attempt: b.witness.ID}}
	problem, err := t.compare(ctx, suspect, control, b.failed.Reason)
	if problem == "" {
		return nil, err
	}
	w := b.withdrawal(firstInterval)
	w.Detail = problem
	return &w, nil
}

func lostNetwork(a *ci.Agent) bool { return a.Tags[ci.TagContainerNetwork] != "" }

// judgeSymptom withdraws a host that cannot write to the bucket, or whose containers have lost their
// network. Its steps start, so it gets no blame.
func (t *term) judgeSymptom(ctx context.Context, v *state.View, a *ci.Agent, n *notes, slow map[ci.AgentID]bool) error {
	reason := ci.ReasonLogUpload
	if !slow[a.ID] {
		reason = ci.ReasonExitCode
	}
	controls := slices.DeleteFunc(v.Agents(), func(other *ci.Agent) bool {
		checkable := other.Pool == a.Pool && other.TakesWork()
		if reason == ci.ReasonLogUpload {
			return !checkable || slow[other.ID]
		}
		return !checkable || lostNetwork(other) || !other.Has(ci.ExecutorDocker)
	})
	if len(controls) == 0 {
		return nil
	}
	// An idle host can have the same fault without a symptom, so the controls take turns.
	control := controls[n.comparisons%len(controls)]
	n.comparisons++
	problem, err := t.compare(ctx, subject{agent: a.ID}, subject{agent: control.ID}, reason)
	if problem == "" {
		return err
	}
	return t.withdraw(ctx, a, n, ci.Withdrawal{Reason: reason, Detail: problem, Interval: firstInterval})
}

// subject is a host and the attempt that it repeats in a check.
type subject struct {
	agent   ci.AgentID
	attempt state.AttemptRef
}

// compare returns the suspect's problem if it fails a check that the control then passes. The suspect
// must fail once more afterwards, because an outage for both may have ended in between.
func (t *term) compare(ctx context.Context, suspect, control subject, reason ci.Reason) (problem string, err error) {
	for _, s := range []subject{suspect, control, suspect} {
		problem, err = t.Check(ctx, s.agent, s.attempt, reason)
		switch {
		case ctx.Err() != nil:
			return "", ctx.Err()
		case err != nil:
			t.Log.Info("a host cannot be checked; only further blame can withdraw the suspected one", "agent", s.agent, "suspected", suspect.agent, "error", err)
			return "", nil
		case (problem != "") != (s == suspect):
			return "", nil
		}
	}
	return problem, nil
}

func (b *blame) withdrawal(interval time.Duration) ci.Withdrawal {
	return ci.Withdrawal{Tenant: b.tenant, Run: b.run, Step: b.step, Attempt: b.failed.ID, Reason: b.failed.Reason, Detail: b.detail, Interval: interval}
}

func (t *term) withdraw(ctx context.Context, a *ci.Agent, n *notes, w ci.Withdrawal) error {
	if n.readmitted > 0 && t.Now().Sub(n.readmitted) < relapseWithin {
		w.Interval = max(w.Interval, longer(n.interval))
	}
	err := t.propose(ctx, &state.WithdrawAgent{ID: a.ID, Withdrawal: w})
	if err != nil {
		return err
	}
	t.Log.Warn("withdrew a host", "agent", a.Name, "cause", w.Cause(), "detail", w.Detail)
	n.incarnation = a.Incarnation
	n.interval = w.Interval
	t.mu.Lock()
	defer t.mu.Unlock()
	t.ledger.reset(a.ID, t.Now())
	return nil
}

func longer(interval time.Duration) time.Duration {
	return min(max(2*interval, firstInterval), maxInterval)
}

// probe checks a withdrawn host when that is due, and readmits it if it passes.
func (t *term) probe(ctx context.Context, v *state.View, a *ci.Agent, n *notes) (reconcile.Result, error) {
	w := a.Withdrawal
	if a.State == ci.AgentReady && !a.Failing && v.WithdrawalsLeft(a.Pool) < 0 {
		return reconcile.Done, t.readmit(ctx, a, n, "more than half of its pool was withdrawn")
	}
	// An operator who restarts the agent has probably repaired its host.
	restarted := n.incarnation != 0 && n.incarnation != a.Incarnation
	wait := w.NextCheck.Sub(t.Now())
	n.incarnation = a.Incarnation
	if wait > 0 && !restarted {
		return reconcile.After(wait), nil
	}
	problem, err := t.Check(ctx, a.ID, state.AttemptRef{Run: w.Run, Step: w.Step, Attempt: w.Attempt}, w.Reason)
	switch {
	case ci.KindOf(err) == ci.Unsupported:
		return reconcile.Done, t.readmit(ctx, a, n, "its agent cannot run the check")
	case err != nil:
		return reconcile.Done, err
	case problem == "":
		return reconcile.Done, t.readmit(ctx, a, n, "it passed a check")
	}
	return reconcile.Done, t.propose(ctx, &state.PostponeAgentCheck{ID: a.ID, Interval: longer(w.Interval), Detail: problem})
}

func (t *term) readmit(ctx context.Context, a *ci.Agent, n *notes, why string) error {
	err := t.propose(ctx, &state.ReadmitAgent{ID: a.ID, Why: why})
	if err != nil {
		return err
	}
	t.Log.Info("readmitted a host", "agent", a.Name, "why", why)
	n.readmitted = t.Now()
	return nil
}
