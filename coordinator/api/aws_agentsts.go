package api

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// maxListedAgents is the number of agents that a warning names.
const maxListedAgents = 5

// stsWarnings reports that this node cannot issue S3 credentials. Only operators see the cause.
func (a *API) stsWarnings(ctx context.Context) []string {
	if a.cfg.AgentSTSProblem == nil {
		return nil
	}
	err := a.cfg.AgentSTSProblem()
	if err == nil {
		return nil
	}
	what := "coordinator " + a.cfg.Info.Node + " cannot issue S3 credentials to agents, whose uploads wait once their credentials expire"
	if a.cfg.Caller(ctx).Tenant == "" {
		what += ": " + err.Error()
	}
	return []string{what}
}

// oldAgentWarnings names the agents that cannot use temporary S3 credentials.
func (a *API) oldAgentWarnings() (warnings []string) {
	v := a.cfg.Store.View()
	if a.cfg.AgentSTSProblem == nil {
		return nil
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
