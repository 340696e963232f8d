package dispatch

import (
	"context"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/fleet/hosthealth"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
)

// hostCheckTimeout is how long an agent may take for a check. The agent's own timeout is shorter.
const hostCheckTimeout = time.Minute

// HostHealth withdraws broken hosts and readmits repaired ones, until ctx ends. It runs on the leader.
func (s *Service) HostHealth(ctx context.Context, loops *reconcile.Monitor) error {
	monitor := hosthealth.Monitor{Store: s.cfg.Store, Proposer: s.cfg.Proposer, Check: s.checkHost, Now: s.cfg.Now, Log: s.cfg.Log}
	return monitor.Run(ctx, loops)
}

// checkHost makes an agent test its host, and returns the problem that it finds. If the state still
// has the attempt, which must be one of that agent's, the agent also repeats its preparation.
// The error is ci.Unsupported if the agent cannot read the order, and ci.Unavailable if it does not answer.
func (s *Service) checkHost(ctx context.Context, agent ci.AgentID, attempt state.AttemptRef, reason ci.Reason) (problem string, err error) {
	v := s.cfg.Store.View()
	a := v.Agent(agent)
	if a == nil {
		return "", ci.Errorf(ci.NotFound, "there is no agent %s", agent)
	}
	request := orders.CheckRequest{Reason: reason}
	r := v.Run(attempt.Run)
	if at := attemptOf(r, attempt); at != nil && at.Agent == agent {
		request.Assignment, err = s.assignment(v, r, attempt.Step, at)
		if err != nil {
			s.cfg.Log.Info("a host is checked without the step that it failed", "agent", a.Name, "run", r.ID, "step", attempt.Step, "error", err)
		}
	}
	order, err := orders.Check.Message(request)
	if err != nil {
		return "", err
	}
	// Order would turn the host's problem into an error, which looks like that of an agent that does not answer.
	answer, err := s.routeOrder(ctx, agent, order, hostCheckTimeout)
	if err != nil {
		return "", err
	}
	kind, _ := ci.ParseKind(answer.GetProblemKind())
	if kind == ci.Unsupported {
		return "", ci.Errorf(ci.Unsupported, "agent %s cannot check its host: %s", a.Name, answer.GetProblem())
	}
	if r == nil {
		return answer.GetProblem(), nil
	}
	return ci.RedactLogin(answer.GetProblem(), r.Source.Repo), nil
}

// attemptOf returns an attempt of a run that may be nil.
func attemptOf(r *ci.Run, ref state.AttemptRef) *ci.Attempt {
	if r == nil || r.Step(ref.Step) == nil {
		return nil
	}
	return r.Step(ref.Step).Attempt(ref.Attempt)
}
