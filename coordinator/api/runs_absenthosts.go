package api

import (
	"fmt"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/runs/workspaceplan"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// absentHolders explains an attempt that is preparing while the hosts of its ancestors' files are unreachable.
func absentHolders(v *state.View, r *ci.Run, s *ci.StepRun) (sentences []string) {
	at := s.Last()
	if at == nil || at.State != ci.AttemptPreparing || r.Workflow == nil {
		return nil
	}
	inherited := workspaceplan.Inheritance(v, r, r.Workflow.Step(s.ID), at, at.Trust)
	if inherited == nil {
		return nil
	}
	reachable := func(id ci.AgentID) bool {
		agent := v.Agent(id)
		return agent != nil && !agent.Away()
	}
	add := func(step, host string, holders ...ci.AgentID) {
		if len(holders) > 0 && !slices.ContainsFunc(holders, reachable) {
			sentences = append(sentences, fmt.Sprintf(
				"it starts with what step %s left on %s, which is unreachable; unless that was uploaded, it waits until the host returns or is lost", step, host))
		}
	}
	for _, c := range inherited.Caches {
		add(c.Step, c.Host, c.Agents...)
	}
	for _, image := range inherited.Images {
		add(image.Step, image.Host, image.Agent)
	}
	slices.Sort(sentences)
	return slices.Compact(sentences)
}
