package api

import (
	"time"

	"github.com/slipway-ci/slipway/coordinator/runs/commitstate"
	"github.com/slipway-ci/slipway/coordinator/state"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
)

// commitState describes the commit of a query, whose runs were read from the same view.
func commitState(v *state.View, q *runQuery, runs []*ci.Run) *pb.CommitState {
	var links []commitstate.Link
	for _, repo := range v.Repos() {
		if q.sees(repo.Tenant) {
			links = append(links, commitstate.Link{Repo: repo, Heads: v.Heads(repo.ID), Deliveries: v.Deliveries(repo.ID)})
		}
	}
	commit := commitstate.Commit{SHA: q.sha, Runs: runs}
	m := &pb.CommitState{Pending: commit.Pending(links, time.Now())}
	for _, problem := range commit.Unstarted(links) {
		m.Unstarted = append(m.Unstarted, valid(problem))
	}
	for _, id := range commit.Replaced() {
		m.ReplacedRuns = append(m.ReplacedRuns, string(id))
	}
	for _, head := range commit.Heads(links) {
		m.Heads = append(m.Heads, &pb.LinkRef{Repo: string(head.Repo), Ref: valid(head.Ref)})
	}
	return m
}
