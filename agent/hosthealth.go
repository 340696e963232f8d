package agent

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/slipway-ci/slipway/agent/fleet/host"
	"github.com/slipway-ci/slipway/agent/fleet/hostprobe"
	"github.com/slipway-ci/slipway/agent/runs/supervisor"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

// faultInterval is how often a fault is applied to the attempts that have not started.
const faultInterval = time.Second

// hostHealth holds the agent's checks of its own host. They never blame it for the bucket, a forge or a
// registry, because only a coordinator can distinguish such an outage from a host fault.
type hostHealth struct {
	checker hostprobe.Checker
	disk    *hostprobe.DiskWatch
	command *hostprobe.Command
	proof   *hostprobe.Proof        // nil unless the host is new
	network *hostprobe.NetworkWatch // nil without an engine; its fault is reported, and refuses no step
}

// newHostHealth is called before the supervisor is created. The callbacks use a.sup only later.
func (a *agent) newHostHealth() *hostHealth {
	cfg := a.cfg
	changed := func() { a.sup.Nudge() }
	return &hostHealth{
		network: a.newNetworkWatch(),
		disk:    hostprobe.NewDiskWatch(cfg.Dir, func() float64 { return host.DiskFree(cfg.Dir) }, changed, cfg.Log),
		command: hostprobe.NewCommand(hostprobe.CommandConfig{
			Script: cfg.HealthCommand, Interval: cfg.HealthInterval, Timeout: cfg.HealthTimeout,
			Env: append(os.Environ(), host.Mark(a.id())), Changed: changed, Log: cfg.Log,
		}),
	}
}

// refusalReason returns why the host cannot run steps, or "".
func (h *hostHealth) refusalReason() string {
	pending, commandFault := h.command.Status()
	diskFault := h.disk.Fault()
	switch {
	case diskFault != nil:
		return unhealthy(diskFault)
	case commandFault != nil:
		return unhealthy(commandFault)
	case pending:
		return "its health_command has not finished yet"
	case h.proof != nil:
		return h.proof.Refusal()
	default:
		return ""
	}
}

func unhealthy(cause error) string { return ci.UnhealthyPrefix + hostprobe.Line(cause.Error()) }

// Admit implements supervisor.Health. An attempt can be assigned before the first heartbeat
// has reported the health command, so it waits for the command's first result.
func (h *hostHealth) Admit(ctx context.Context) error {
	err := h.command.AwaitFirst(ctx)
	if err == nil && h.proof != nil {
		err = h.proof.Admit(ctx)
	}
	if err != nil {
		return err
	}
	_, commandFault := h.command.Status()
	return errors.Join(h.disk.Fault(), commandFault)
}

// ProbeDisk implements supervisor.Health.
func (h *hostHealth) ProbeDisk() error { return h.disk.Probe() }

// StepFailed implements supervisor.Health.
func (h *hostHealth) StepFailed() {
	h.command.Trigger()
	if h.network != nil {
		h.network.Trigger()
	}
}

// declareHealth adds the tags and capabilities that depend on the host's health.
func (a *agent) declareHealth(described *ci.Agent) {
	a.engines.declare(described)
	a.runtimes.declare(described)
	a.health.declare(described)
}

// watchHealth runs the host's checks until ctx ends.
func (a *agent) watchHealth(ctx context.Context) error {
	var g lifecycle.Group
	g.Add("disk", a.health.disk.Run)
	g.Add("command", a.health.command.Run)
	g.Add("faults", func(ctx context.Context) error { return lifecycle.Every(ctx, faultInterval, a.applyFaults) })
	if a.health.proof != nil {
		g.Add("proof", a.prove)
	}
	if a.health.network != nil {
		g.Add("network", a.health.network.Run)
		g.Add("network reports", a.reportNetwork)
	}
	return g.Run(ctx)
}

// applyFaults rejects the attempts that a faulty disk or engine keeps from starting.
func (a *agent) applyFaults() {
	diskFault := a.health.disk.Fault()
	var engineFault error
	if a.runtimes.watch != nil {
		engineFault = a.runtimes.watch.fault()
	}
	if diskFault == nil && engineFault == nil {
		return
	}
	a.sup.RejectUnstarted(func(attempt *wire.Assignment) error {
		if diskFault == nil && supervisor.NeedsEngine(attempt) {
			return engineFault
		}
		return diskFault
	})
}
