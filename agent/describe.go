package agent

import (
	"maps"
	"os/exec"

	"github.com/slipway-ci/slipway/shared/ci"
)

// describe returns the agent's registration details. Tags from the join token override the host's own,
// because the cluster assigned them.
func (a *agent) describe() ci.Agent {
	name := a.cfg.Name
	if name == "" {
		name = a.host.Hostname
	}
	tags := a.host.Tags(a.runtimes.info.Version, a.cfg.Tags)
	if a.cfg.Zone != "" {
		tags["zone"] = a.cfg.Zone
	}
	if k := a.member.current(); k != nil {
		maps.Copy(tags, k.Tags)
	}
	described := ci.Agent{
		ID: a.id(), Name: name, BootID: a.host.BootID, Version: a.cfg.Version, Queues: a.cfg.Queues,
		Tags: tags, Capacity: capacity(a.host.Capacity, a.cfg.Capacity),
		Slots: a.cfg.Slots, Executors: a.runtimes.offeredExecutors(a.cfg.Executors), Temporary: a.cfg.Temporary,
		Capabilities: append(ci.BaselineCapabilities(), ci.CapIncrementalPaths, ci.CapForgeRunner),
	}
	if hasGit() {
		described.Capabilities = append(described.Capabilities, ci.CapSourceLayers)
	}
	a.declareFeatures(&described)
	a.declareHealth(&described)
	return described
}

func hasGit() bool {
	_, err := exec.LookPath("git")
	return err == nil
}
