package api

import (
	"fmt"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// maxListedAgents is the number of agents that a warning names.
const maxListedAgents = 5

// agentSTSWarnings reports why agents get no temporary S3 credentials.
func (a *API) agentSTSWarnings() (warnings []string) {
	if a.cfg.AgentSTSProblem == nil {
		return nil
	}
	if err := a.cfg.AgentSTSProblem(); err != nil {
		warnings = append(warnings, fmt.Sprintf("coordinator %s cannot issue S3 credentials to agents, whose uploads wait once their credentials expire: %v", a.cfg.Info.Node, err))
	}
	v := a.cfg.Store.View()
	if v.Level() < state.CapabilityLevel {
		return warnings
	}
	var old []string
	for _, agent := range v.Agents() {
		if agent.State != ci.AgentGone && !slices.Contains(agent.Capabilities, ci.CapStoreCredentials) {
			old = append(old, agent.Name)
		}
	}
	if len(old) > maxListedAgents {
		old = append(old[:maxListedAgents], fmt.Sprintf("and %d more", len(old)-maxListedAgents))
	}
	if len(old) > 0 {
		warnings = append(warnings, "agents that are too old for store.agent_sts can upload only with their hosts' own S3 credentials: "+
			strings.Join(old, ", ")+"; upgrade them with `slipway agent upgrade`")
	}
	return warnings
}
