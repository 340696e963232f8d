package api

import (
	"context"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/orders"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	// orderWait is how long an agent may take to answer.
	orderWait = 15 * time.Second
	// measureWait replaces orderWait for orders that walk directories or delete files.
	measureWait = 5 * time.Minute
	maxDrain    = 365 * 24 * time.Hour
)

// findAgent returns the agent of that id or name among those that the caller knows.
// A caller that changes the agent uses manage.
func findAgent(v *state.View, who Caller, name string) (*ci.Agent, error) {
	var found []*ci.Agent
	var have []string
	for _, ag := range v.Agents() {
		if ag.Tenant != "" && !who.knows(ag.Tenant) {
			continue
		}
		have = append(have, ag.Name)
		if string(ag.ID) == name {
			return ag, nil
		}
		if ag.Name == name {
			found = append(found, ag)
		}
	}
	switch len(found) {
	case 0:
		return nil, ci.FieldErrorf(ci.NotFound, "agent", "there is no agent %q; there are %s", name, names(have))
	case 1:
		return found[0], nil
	default:
		ids := make([]string, len(found))
		for i, ag := range found {
			ids[i] = string(ag.ID) + " (" + string(ag.Status()) + ")"
		}
		return nil, ci.FieldErrorf(ci.Invalid, "agent", "several agents are called %q: name one of %s", name, names(ids))
	}
}

// manage finds an agent and checks that the caller may change it. A shared agent requires a cluster administrator.
func (a *API) manage(ctx context.Context, name string) (*ci.Agent, error) {
	who := a.cfg.Caller(ctx)
	ag, err := findAgent(a.cfg.Store.View(), who, name)
	if err != nil {
		return nil, err
	}
	if ag.Tenant == "" && !who.sees("") {
		return nil, ci.Errorf(ci.Forbidden, "cannot change agent %s: it serves every tenant, and %s does not administer the whole cluster", ag.Name, who.Actor.Name)
	}
	if err := who.authorize(ag.Tenant); err != nil {
		return nil, err
	}
	return ag, nil
}

// changeAgent proposes an op on an agent and returns the updated agent.
func (a *API) changeAgent(ctx context.Context, key string, id ci.AgentID, op state.Op) (*pb.Agent, error) {
	if err := a.claimOwnKey(ctx, keysOfAgents); err != nil {
		return nil, err
	}
	if err := a.propose(ctx, key, op); err != nil {
		return nil, err
	}
	v := a.cfg.Store.View()
	ag := v.Agent(id)
	if ag == nil {
		return nil, ci.Errorf(ci.NotFound, "there is no agent %s any more", id)
	}
	return agentMessage(v, a.cfg.Caller(ctx), ag), nil
}

// DrainAgent stops scheduling new steps on an agent.
func (a *API) DrainAgent(ctx context.Context, req *pb.DrainAgentRequest) (*pb.DrainAgentResponse, error) {
	ag, err := a.manage(ctx, req.GetAgent())
	if err != nil {
		return nil, err
	}
	note, err := reason(req.GetReason())
	if err != nil {
		return nil, err
	}
	deadline, err := drainDeadline("agent "+ag.Name, req.GetDeadlineSeconds())
	if err != nil {
		return nil, err
	}
	m, err := a.changeAgent(ctx, req.GetIdempotencyKey(), ag.ID, &state.DrainAgent{
		ID: ag.ID, Note: note, Deadline: deadline, MoveData: req.GetMoveData(), Amend: ag.Drain != nil,
	})
	return &pb.DrainAgentResponse{Agent: m}, err
}

// drainDeadline validates the deadline of a drain of the named agents.
func drainDeadline(agents string, seconds float64) (time.Duration, error) {
	if !(seconds >= 0 && seconds <= maxDrain.Seconds()) {
		return 0, ci.FieldErrorf(ci.Invalid, "deadline_seconds", "cannot drain %s within %v seconds: the deadline must be 0 (none) to %.0f", agents, seconds, maxDrain.Seconds())
	}
	return time.Duration(seconds * float64(time.Second)), nil
}

// ResumeAgent makes a drained agent schedulable again.
func (a *API) ResumeAgent(ctx context.Context, req *pb.ResumeAgentRequest) (*pb.ResumeAgentResponse, error) {
	ag, err := a.manage(ctx, req.GetAgent())
	if err != nil {
		return nil, err
	}
	if ag.Drain != nil && ag.Drain.Stop {
		return nil, ci.Errorf(ci.Conflict, "cannot resume agent %s: it was asked to stop, and exits when its steps have finished; start it again", ag.Name)
	}
	m, err := a.changeAgent(ctx, req.GetIdempotencyKey(), ag.ID, &state.ResumeAgent{ID: ag.ID})
	return &pb.ResumeAgentResponse{Agent: m}, err
}

// StopAgent stops an agent's process. It asks the agent first, which may refuse because it is embedded in another
// process.
func (a *API) StopAgent(ctx context.Context, req *pb.StopAgentRequest) (*pb.StopAgentResponse, error) {
	ag, err := a.manage(ctx, req.GetAgent())
	if err != nil {
		return nil, err
	}
	note, err := reason(req.GetReason())
	if err != nil {
		return nil, err
	}
	_, err = orders.Stop.Send(ctx, a.cfg.Orders, ag.ID, orders.StopRequest{Force: req.GetForce(), Reason: note}, orderWait)
	if err != nil {
		return nil, orderFailed(ag, err)
	}
	m, err := a.changeAgent(ctx, req.GetIdempotencyKey(), ag.ID, &state.DrainAgent{ID: ag.ID, Note: note, Stop: true, Amend: ag.Drain != nil})
	return &pb.StopAgentResponse{Agent: m}, err
}

// GetAgentDisk returns an agent's disk usage.
func (a *API) GetAgentDisk(ctx context.Context, req *pb.GetAgentDiskRequest) (*pb.GetAgentDiskResponse, error) {
	ag, err := a.manage(ctx, req.GetAgent())
	if err != nil {
		return nil, err
	}
	report, err := orders.Disk.Send(ctx, a.cfg.Orders, ag.ID, orders.None{}, measureWait)
	if err != nil {
		return nil, orderFailed(ag, err)
	}
	return &pb.GetAgentDiskResponse{Agent: ag.Name, Disk: report}, nil
}

// CollectAgent asks an agent to free disk space.
func (a *API) CollectAgent(ctx context.Context, req *pb.CollectAgentRequest) (*pb.CollectAgentResponse, error) {
	ag, err := a.manage(ctx, req.GetAgent())
	if err != nil {
		return nil, err
	}
	what := orders.CollectRequest{DryRun: req.GetDryRun(), All: req.GetAll(), Kinds: req.GetKinds()}
	got, err := orders.Collect.Send(ctx, a.cfg.Orders, ag.ID, what, measureWait)
	if err != nil {
		return nil, orderFailed(ag, err)
	}
	return &pb.CollectAgentResponse{Agent: ag.Name, Evicted: got.Evicted, Disk: got.Disk}, nil
}

// orderFailed adds the agent's name to the error of an order.
func orderFailed(ag *ci.Agent, err error) error {
	return ci.Errorf(ci.KindOf(err), "cannot query agent %s: %w", ag.Name, err)
}
