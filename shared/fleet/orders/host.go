package orders

import (
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/diagnostics"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// Probe only proves that the agent's process is alive.
var Probe = Kind[None, None]{"probe", noRequest, noAnswer}

// Renew makes the agent renew its node credentials.
var Renew = Kind[None, None]{"renew", noRequest, noAnswer}

// Diagnostics returns the agent's part of a support bundle.
var Diagnostics = Kind[None, diagnostics.Report]{"diagnostics", noRequest, jsonAnswer[diagnostics.Report]()}

// Usage makes the agent measure its host.
var Usage = Kind[None, HostUsage]{"usage", noRequest, jsonAnswer[HostUsage]()}

// HostUsage is what all processes of a host use. Memory and disk are in bytes.
type HostUsage struct {
	CPUs       float64
	CPUsUsed   float64
	Memory     float64
	MemoryUsed float64
	Disk       float64
	DiskUsed   float64
}

// Disk reports what uses the agent's disk.
var Disk = Kind[None, *pb.DiskReport]{
	"disk",
	noRequest,
	fields(func(report *pb.DiskReport, m *Reply) { m.Disk = report }, (*Reply).GetDisk),
}

// Collect frees disk space.
var Collect = Kind[CollectRequest, Collected]{
	"collect",
	fields(
		func(r CollectRequest, m *pb.AgentOrder) { m.DryRun, m.All, m.Kinds = r.DryRun, r.All, r.Kinds },
		func(m *pb.AgentOrder) CollectRequest { return CollectRequest{m.GetDryRun(), m.GetAll(), m.GetKinds()} },
	),
	fields(
		func(c Collected, m *Reply) { m.Evicted, m.Disk = c.Evicted, c.Disk },
		func(m *Reply) Collected { return Collected{m.GetEvicted(), m.GetDisk()} },
	),
}

// CollectRequest selects what Collect deletes.
type CollectRequest struct {
	DryRun bool
	All    bool     // everything unused, regardless of free space
	Kinds  []string // empty for all kinds
}

// Collected has what Collect has deleted, and the disk afterwards.
type Collected struct {
	Evicted []*pb.DiskEviction
	Disk    *pb.DiskReport
}

// Check makes the agent test its host. The agent refuses the order with the problem that it finds.
var Check = Kind[CheckRequest, None]{
	"check",
	fields(
		func(r CheckRequest, m *pb.AgentOrder) { m.Reason, m.Assignment = string(r.Reason), r.Assignment },
		func(m *pb.AgentOrder) CheckRequest { return CheckRequest{ci.Reason(m.GetReason()), m.GetAssignment()} },
	),
	noAnswer,
}

// CheckRequest names the failure that has caused a check.
type CheckRequest struct {
	Reason ci.Reason
	// Assignment is the attempt that has failed on the host. It is nil once its run is archived.
	Assignment *pb.Assignment
}

// Stop makes the agent exit.
var Stop = Kind[StopRequest, Stopping]{
	"stop",
	fields(
		func(r StopRequest, m *pb.AgentOrder) { m.Force, m.Reason = r.Force, r.Reason },
		func(m *pb.AgentOrder) StopRequest { return StopRequest{m.GetForce(), m.GetReason()} },
	),
	fields(func(s Stopping, m *Reply) { m.Then = s.Exit }, func(*Reply) Stopping { return Stopping{} }),
}

// StopRequest says how and why an agent must exit.
type StopRequest struct {
	Force  bool // cancel the running steps instead of waiting for them
	Reason string
}

// Stopping accepts a StopRequest. It has no content on the wire.
type Stopping struct {
	// Exit is called on the agent after the answer is sent. Otherwise the caller would only see the agent disconnect.
	Exit func()
}

// Upgrade makes the agent switch to another binary. The answer is the hex SHA-256 of the binary that it runs now.
var Upgrade = Kind[UpgradeRequest, string]{
	"upgrade",
	fields(
		func(r UpgradeRequest, m *pb.AgentOrder) { m.Upgrade, m.Program = r.ID, r.Binary },
		func(m *pb.AgentOrder) UpgradeRequest { return UpgradeRequest{m.GetUpgrade(), m.GetProgram()} },
	),
	fields(func(running string, m *Reply) { m.Program = running }, (*Reply).GetProgram),
}

// UpgradeRequest names a binary that the coordinators serve.
type UpgradeRequest struct {
	ID     string // a binary that has failed is retried only under a new ID
	Binary string // hex SHA-256
}
