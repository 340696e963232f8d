// Package rollout leads upgrades of agents: it gives each its turn, asks those whose
// turn it is to run the new program, and writes down how they do. All it knows lies in
// the state, and asking an agent again changes nothing, so that a new leader goes on.
package rollout

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/withheld"
)

const (
	// look is the pause between two questions to an agent.
	look = time.Second
	// late is how long an agent may take, its download and its restart included.
	late = 5 * time.Minute
)

// Deps is what a Leader needs.
type Deps struct {
	Store interface {
		View() *state.View
		Watch() *state.Watcher
	}
	Proposer state.Proposer
	Now      func() ci.ClusterTime
	// Ask has an agent run a program and returns the one that it runs now. It is
	// ci.Unavailable while the agent cannot be reached, and ci.Canceled where a member
	// that asks for this one stops; any other error is final.
	Ask func(ctx context.Context, agent ci.AgentID, upgrade, program string) (runs string, err error)
	Log *slog.Logger
}

// Leader leads upgrades while its node leads the cluster.
type Leader struct{ deps Deps }

// New returns a leader of upgrades.
func New(d Deps) *Leader { return &Leader{d} }

// Run works until ctx ends.
func (l *Leader) Run(ctx context.Context) error {
	w := l.deps.Store.Watch()
	defer w.Close()
	tick := time.NewTicker(look)
	defer tick.Stop()
	for {
		var due <-chan time.Time // nobody is asked while there is no upgrade
		if u := l.deps.Store.View().Upgrade(); u != nil && u.Count(ci.AgentUpgrading) > 0 {
			due = tick.C
		}
		select {
		case <-ctx.Done():
			return nil
		case <-w.C():
			w.Changed()
			l.propose(ctx, Turns(l.deps.Store.View()))
		case <-due:
			l.propose(ctx, l.ask(ctx, l.deps.Store.View().Upgrade()))
		}
	}
}

func (l *Leader) propose(ctx context.Context, ops []state.Op) {
	for _, op := range ops {
		if _, err := l.deps.Proposer.Propose(ctx, state.Command{Actor: ci.System, Op: op}); err != nil && ctx.Err() == nil {
			l.deps.Log.Warn("an upgrade of agents is not making progress; retrying", "error", err)
		}
	}
}

// Turns returns whose turn it is now: as many as may be upgraded at once.
func Turns(v *state.View) []state.Op {
	u := v.Upgrade()
	if u == nil || u.State != ci.UpgradeRunning {
		return nil
	}
	var ops []state.Op
	free := u.MaxParallel - u.Count(ci.AgentUpgrading)
	for _, a := range u.Agents {
		if a.State != ci.AgentWaiting || free <= 0 {
			continue
		}
		op := &state.UpgradeAgent{Upgrade: u.ID, Agent: a.ID, State: ci.AgentUpgrading}
		switch now := v.Agent(a.ID); {
		case a.Reason != "":
			op.State = ci.AgentAway
			op.Reason = a.Reason
		case now != nil && now.Refused():
			op.State, op.Reason = ci.AgentAway, "it "+withheld.TooOld(now).String()
		case now == nil || now.Away():
			op.State, op.Reason = ci.AgentAway, "it does not answer"
		case now.Drain != nil && now.Drain.Stop: // a new program would take it for started again
			op.State, op.Reason = ci.AgentAway, "it exits when its steps have finished"
		default:
			free--
		}
		ops = append(ops, op)
	}
	return ops
}

// ask asks every agent whose turn it is how it does, all at once.
func (l *Leader) ask(ctx context.Context, u *ci.Upgrade) []state.Op {
	type answer struct {
		runs string
		err  error
	}
	answers := make([]answer, len(u.Agents))
	asking := lifecycle.NewTasks(ctx)
	for i, a := range u.Agents {
		if a.State == ci.AgentUpgrading {
			asking.Go("ask "+a.Name, func(ctx context.Context) {
				answers[i].runs, answers[i].err = l.deps.Ask(ctx, a.ID, u.ID, cmp.Or(a.Program, u.Program))
			})
		}
	}
	if err := asking.Wait(); err != nil {
		l.deps.Log.Error("cannot send upgrade requests to agents", "error", err)
	}
	_ = asking.Stop() // nothing runs
	var ops []state.Op
	for i, a := range u.Agents {
		if a.State != ci.AgentUpgrading || ctx.Err() != nil {
			continue
		}
		if to, why := l.judge(&a, cmp.Or(a.Program, u.Program), answers[i].runs, answers[i].err); to != "" {
			ops = append(ops, &state.UpgradeAgent{Upgrade: u.ID, Agent: a.ID, State: to, Reason: why})
		}
	}
	return ops
}

// judge returns where an agent's answer brings it; "" is nowhere yet.
func (l *Leader) judge(a *ci.AgentUpgrade, want, runs string, err error) (to ci.AgentUpgradeState, why string) {
	switch {
	case err == nil && runs == want:
		return ci.AgentUpgraded, ""
	case err != nil && ci.KindOf(err) != ci.Unavailable && ci.KindOf(err) != ci.Canceled:
		return ci.AgentFailed, err.Error()
	case l.deps.Now().Sub(a.Began) <= late:
		return "", ""
	case err != nil:
		return ci.AgentFailed, "did not come back within " + late.String() + ": " + err.Error()
	default:
		return ci.AgentFailed, "still runs its old binary after " + late.String()
	}
}
