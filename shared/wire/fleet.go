package wire

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// Agent renders an agent and what it runs now: the resources its attempts have
// reserved and their names, RUN/STEP#NUMBER.
func Agent(a *ci.Agent, used ci.Resources, attempts []string) *pb.Agent {
	m := &pb.Agent{
		Id: string(a.ID), Name: a.Name, State: string(a.Status()), Version: a.Version,
		Queues: a.Queues, Tags: a.Tags,
		Capacity: Resources(a.Capacity), Used: Resources(used),
		Slots: int32(a.Slots), Running: int32(len(attempts)), Executors: a.Executors,
		JoinedAt: stamp(a.JoinedAt), SeenAt: stamp(a.SeenAt),
		Attempts: attempts, Refuses: a.Refuses,
		Pool: cmp.Or(a.Pool, ci.DefaultPool), Tenant: string(a.Tenant),
		Capabilities: CapabilityNames(a.Capabilities), Temporary: a.Temporary,
		Health: agentHealth(a), Warnings: a.Warnings(),
	}
	if d := a.Drain; d != nil {
		m.Drain = &pb.AgentDrain{By: d.By.String(), Reason: d.Note, Since: stamp(d.Since), Deadline: stamp(d.Until), Stop: d.Stop}
		m.Drain.MoveData = d.MoveData
	}
	return m
}

// agentHealth leaves out the detail of a withdrawal, which not every caller may see.
func agentHealth(a *ci.Agent) *pb.AgentHealth {
	switch w := a.Withdrawal; {
	case a.Failing:
		return &pb.AgentHealth{Source: "agent", Cause: a.HealthCause()}
	case w != nil:
		return &pb.AgentHealth{Source: "blame", Cause: a.HealthCause(), Since: stamp(w.Since), NextCheck: stamp(w.NextCheckAt)}
	default:
		return nil
	}
}

// RegisterRequest is how an agent introduces itself to a cluster.
func RegisterRequest(cluster string, a *ci.Agent) *pb.RegisterRequest {
	return &pb.RegisterRequest{
		Name: a.Name, BootId: a.BootID, Version: a.Version, Queues: a.Queues, Tags: a.Tags,
		Capacity: &pb.CapacityInfo{
			MilliCpu: a.Capacity.MilliCPU, Memory: a.Capacity.Memory,
			Disk: a.Capacity.Disk, Pids: a.Capacity.Pids,
		},
		Slots: int32(a.Slots), Executors: a.Executors, Cluster: cluster, Instance: a.Instance,
		Capabilities: CapabilityNames(a.Capabilities), Temporary: a.Temporary,
	}
}

// RegisteredAgent is the reverse of RegisterRequest. The id is the caller's to
// take from the certificate, and everything else from the state.
func RegisteredAgent(m *pb.RegisterRequest) ci.Agent {
	return ci.Agent{
		Name: m.GetName(), BootID: m.GetBootId(), Version: m.GetVersion(),
		Queues: m.GetQueues(), Tags: m.GetTags(),
		Capacity: ci.Resources{
			MilliCPU: m.GetCapacity().GetMilliCpu(), Memory: m.GetCapacity().GetMemory(),
			Disk: m.GetCapacity().GetDisk(), Pids: m.GetCapacity().GetPids(),
		},
		Slots: int(m.GetSlots()), Executors: m.GetExecutors(), Instance: m.GetInstance(),
		Capabilities: CapabilitiesFrom(m.GetCapabilities()), Temporary: m.GetTemporary(),
	}
}

// CapabilityNames renders capabilities.
func CapabilityNames(list []ci.Capability) []string {
	var names []string
	for _, c := range list {
		names = append(names, string(c))
	}
	return names
}

// CapabilitiesFrom returns the named capabilities that this version knows, in
// the order of ci.Capabilities.
func CapabilitiesFrom(names []string) []ci.Capability {
	var known []ci.Capability
	for _, c := range ci.Capabilities() {
		if slices.Contains(names, string(c)) {
			known = append(known, c)
		}
	}
	return known
}

// AuditEntry renders one change.
func AuditEntry(e *ci.AuditEntry) *pb.AuditEntry {
	return &pb.AuditEntry{
		Index: strconv.FormatUint(e.Index, 10), At: stamp(e.At),
		Actor: e.Actor.String(), Action: e.Action,
		Tenant: string(e.Tenant), Run: string(e.Run), Step: e.Step, Sha: e.SHA,
		Reason: e.Reason, Before: e.Before, After: e.After,
	}
}
