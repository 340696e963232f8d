package api

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	// maxRecentAttempts is how many finished attempts InspectAgent names.
	maxRecentAttempts = 20
	// usageWait is how long an agent may take to measure its host.
	usageWait = 2 * time.Second
)

// fleetService serves FleetService.
type fleetService struct{ a *API }

// InspectAgent describes a host from the replicated state.
func (s fleetService) InspectAgent(ctx context.Context, req *pb.InspectAgentRequest) (*pb.InspectAgentResponse, error) {
	v := s.a.cfg.Store.View()
	who := s.a.cfg.Caller(ctx)
	ag, err := findAgent(v, who, req.GetAgent())
	if err != nil {
		return nil, err
	}
	history := s.a.history.of(v)
	res := &pb.InspectAgentResponse{
		Agent: history.describeAgent(v, who, ag), Zone: ag.Tags[zoneTag], Counts: history.counts(ag.ID),
		Drain: newDrainPlanner(v, who, []*ci.Agent{ag}).plan(ag),
	}
	for _, at := range attemptsOn(v, ag.ID) {
		if who.sees(at.run.Tenant) {
			res.Steps = append(res.Steps, agentAttempt(at))
		} else {
			res.OtherSteps++
		}
	}
	for _, in := range instancesOn(v, ag.ID) {
		if who.sees(in.of.Tenant) {
			res.Instances = append(res.Instances, agentInstance(in))
		} else {
			res.OtherInstances++
		}
	}
	for _, at := range history.newestFirst(ag.ID) {
		if who.sees(at.run.Tenant) && len(res.GetRecent()) < maxRecentAttempts {
			res.Recent = append(res.Recent, agentAttempt(at))
		}
	}
	return res, nil
}

// attemptsOn returns the attempts that an agent holds.
func attemptsOn(v *state.View, id ci.AgentID) []stepAttempt {
	var attempts []stepAttempt
	for _, ref := range v.AttemptsOf(id) {
		r := v.Run(ref.Run)
		attempts = append(attempts, stepAttempt{r, ref.Step, r.Step(ref.Step).Attempt(ref.Attempt)})
	}
	return attempts
}

// hostedInstance is an instance with its service.
type hostedInstance struct {
	of *service.Service
	*service.Instance
}

// instancesOn returns the instances that occupy a host.
func instancesOn(v *state.View, id ci.AgentID) []hostedInstance {
	var instances []hostedInstance
	for _, s := range v.ServicesOn(id) {
		for i := range s.Instances {
			in := &s.Instances[i]
			if in.Agent == id && in.Holds() {
				instances = append(instances, hostedInstance{s, in})
			}
		}
	}
	return instances
}

func agentAttempt(at stepAttempt) *pb.AgentAttempt {
	m := &pb.AgentAttempt{
		Tenant: string(at.run.Tenant), Run: string(at.run.ID), RunName: ci.RunName(at.run.Workflow.Name, at.run.Number),
		Step: at.step, Number: int32(at.Number), State: at.State.String(), Reason: string(at.Reason), Reserved: wire.Resources(at.Resources),
	}
	if !at.StartedAt.IsZero() {
		m.StartedAt = timestamppb.New(at.StartedAt)
	}
	if !at.FinishedAt.IsZero() {
		m.FinishedAt = timestamppb.New(at.FinishedAt)
	}
	return m
}

func agentInstance(in hostedInstance) *pb.AgentInstance {
	return &pb.AgentInstance{
		Tenant: string(in.of.Tenant), Service: in.of.Key.Service, Environment: in.of.Key.Environment, Sandbox: in.of.Key.Sandbox,
		Process: in.Process, Id: string(in.ID), State: string(in.Status.State), Reserved: wire.Resources(in.Resources),
	}
}

// GetAgentUsage asks an agent to measure its host. An agent that cannot answer is not an error.
func (s fleetService) GetAgentUsage(ctx context.Context, req *pb.GetAgentUsageRequest) (*pb.GetAgentUsageResponse, error) {
	ag, err := findAgent(s.a.cfg.Store.View(), s.a.cfg.Caller(ctx), req.GetAgent())
	if err != nil {
		return nil, err
	}
	usage, problem := askAgent(ctx, s.a, ag, orders.Usage, orders.None{}, usageWait)
	if problem != "" {
		return &pb.GetAgentUsageResponse{Problem: problem}, nil
	}
	return &pb.GetAgentUsageResponse{Usage: &pb.HostUsage{
		Cpus: usage.CPUs, CpusUsed: usage.CPUsUsed, Memory: usage.Memory, MemoryUsed: usage.MemoryUsed, Disk: usage.Disk, DiskUsed: usage.DiskUsed,
	}}, nil
}

// askAgent sends an order, and returns the answer or why there is none.
func askAgent[Request, Answer any](
	ctx context.Context, a *API, ag *ci.Agent, kind orders.Kind[Request, Answer], req Request, wait time.Duration,
) (answer Answer, problem string) {
	if ag.Away() {
		return answer, "the agent is offline"
	}
	ctx, cancel := context.WithTimeout(ctx, wait) // the search for the agent's coordinator counts too
	defer cancel()
	answer, err := kind.Send(ctx, a.cfg.Orders, ag.ID, req, wait)
	switch {
	case err == nil:
		return answer, ""
	case ci.KindOf(err) == ci.Unavailable || ctx.Err() != nil:
		return answer, "the agent does not answer"
	default:
		return answer, err.Error()
	}
}

// knownHost returns the name and zone of an agent, which may have been removed, for attempts that have not recorded them.
func knownHost(v *state.View, id ci.AgentID) (name, zone string) {
	ag := v.Agent(id)
	if ag != nil {
		return ag.Name, ag.Tags[zoneTag]
	}
	node := v.Node(string(id))
	if node != nil && node.Name != "" {
		return node.Name, node.Tags[zoneTag]
	}
	return string(id), ""
}

// ranOn returns a test for runs that had an attempt on the agent with a name or id.
func ranOn(v *state.View, agent string) func(*ci.Run) bool {
	ids := map[ci.AgentID]bool{ci.AgentID(agent): true}
	for _, ag := range v.Agents() {
		if ag.Name == agent {
			ids[ag.ID] = true
		}
	}
	for _, node := range v.Nodes() {
		if node.Name == agent {
			ids[ci.AgentID(node.ID)] = true
		}
	}
	return func(r *ci.Run) bool {
		for _, s := range r.Steps {
			for _, at := range s.Attempts {
				if at.AgentName == agent || ids[at.Agent] {
					return true
				}
			}
		}
		return false
	}
}
