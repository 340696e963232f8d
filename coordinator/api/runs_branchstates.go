package api

import (
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/coordinator/runs/branchstate"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// workflowState is a workflow with its state on the default branch.
type workflowState struct {
	tenant ci.TenantID
	key    ci.WorkflowKey
	state  state.BranchState
}

func visibleWorkflows(v *state.View, who Caller) (workflows []workflowState) {
	for _, t := range v.Tenants() {
		if !who.sees(t.ID) {
			continue
		}
		for _, key := range state.WorkflowsOf(v, t.ID) {
			workflows = append(workflows, workflowState{t.ID, key, state.DefaultBranchState(v, t.ID, key)})
		}
	}
	return workflows
}

// branchStatesOf returns the state of each workflow on each branch that one of the runs has tested.
func branchStatesOf(v *state.View, runs []*ci.Run) (states []*pb.BranchState) {
	type place struct {
		tenant   ci.TenantID
		workflow ci.WorkflowKey
		branch   string
	}
	seen := map[place]bool{}
	for _, r := range runs {
		p := place{r.Tenant, r.WorkflowKey(), branchstate.BranchOf(r)}
		if p.branch == "" || seen[p] {
			continue
		}
		seen[p] = true
		m := branchStateMessage(state.BranchStateOf(v, r, p.branch))
		if m != nil {
			m.Tenant, m.WorkflowKey = string(p.tenant), string(p.workflow)
			states = append(states, m)
		}
	}
	return states
}

// branchStateMessage returns nil if no run counts.
func branchStateMessage(s state.BranchState) *pb.BranchState {
	if s.Current == nil && !s.Removed {
		return nil
	}
	m := &pb.BranchState{Branch: valid(s.Branch), Failures: int32(s.Failures), Removed: s.Removed}
	if s.Current != nil {
		m.Run = resultRow(s.Current)
	}
	if s.Failures > 0 {
		m.Failure = resultRow(s.Result)
	}
	return m
}

// brokenBranch returns nil unless the state is a failure.
func brokenBranch(s state.BranchState) *pb.BrokenBranch {
	if s.Failures == 0 {
		return nil
	}
	return &pb.BrokenBranch{Run: resultRow(s.Result), Failures: int32(s.Failures), Since: timestamppb.New(s.FirstFailure.CreatedAt)}
}

// resultRow also says why a run that has passed still counts as a failure.
func resultRow(r *ci.Run) *pb.Run {
	row := summaryRow(r)
	row.Altered = alteredPass(r)
	return row
}
