package dispatch

import (
	"cmp"

	"github.com/slipway-ci/slipway/coordinator/runs/reuse"
	"github.com/slipway-ci/slipway/coordinator/runs/workspaceplan"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/orders"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// inheritance returns what the ancestors of an attempt have left for it.
func inheritance(v *state.View, r *ci.Run, def *ci.Step, at *ci.Attempt) (*ci.Inheritance, error) {
	left := workspaceplan.Inheritance(v, r, def, at, at.Trust)
	if left == nil {
		return nil, nil
	}
	left = new(*left) // that of a debug run is part of the state
	err := reuse.AddWorkspaceConditions(v, r, def, at, left)
	if err != nil {
		return nil, err
	}
	if def.Workspace != "" && at.Trust == ci.TrustProtected {
		plan, err := left.WorkspacePlan()
		if err != nil {
			return nil, err
		}
		checked, _ := cacheNames(v, r, ci.TrustMember)
		plan.CheckedWorkflow = cmp.Or(checked, r.Workflow.Name)
		left.Workspace = plan.Encode()
	}
	left.KnowsImages = true
	return left, nil
}

// drainOrders returns the order to upload needed versions, once for each drain of the stream's agent.
func (st *stream) drainOrders(agent *ci.Agent) []*pb.AgentOrder {
	wasDraining := st.draining
	st.draining = agent != nil && agent.Drain != nil
	if wasDraining || !st.draining {
		return nil
	}
	return []*pb.AgentOrder{{Kind: orders.HandOverCaches.Name()}}
}
