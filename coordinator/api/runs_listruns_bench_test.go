package api

import (
	"context"
	"crypto/sha256"
	"fmt"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func commitOf(i int) string { return fmt.Sprintf("%x", sha256.Sum256(fmt.Append(nil, i)))[:40] }

// apiWithRuns returns an API whose state holds n runs. Only the oldest 100 are on the branch
// "release", so a scan would pass all others. Every fourth run is being canceled.
func apiWithRuns(b *testing.B, n int) *API {
	l := newLog(state.New())
	do := func(op state.Op) {
		if _, err := l.Propose(b.Context(), state.Command{Actor: ci.System, Op: op}); err != nil {
			b.Fatal(err)
		}
	}
	hash, parts, err := state.PackWorkflow(&ci.Workflow{Name: "ci", Steps: []ci.Step{{ID: "build"}}})
	if err != nil {
		b.Fatal(err)
	}
	tenants := []ci.TenantID{"shop", "billing"}
	for _, t := range tenants {
		do(&state.CreateTenant{Tenant: ci.Tenant{ID: t, MaxQueued: n}})
	}
	for i := range n {
		if l.Store.View().Workflow(hash) == nil {
			do(&parts[0])
		}
		r := ci.Run{ID: ci.RunID(id.New()), Tenant: tenants[i%2], WorkflowHash: hash, Source: ci.Source{Branch: "main", SHA: commitOf(i)}}
		if i < 100 {
			r.Source.Branch = "release"
		}
		do(&state.CreateRun{Run: r})
		if i%4 == 0 {
			do(&state.CancelRun{Run: r.ID})
		}
	}
	return New(Config{Cluster: singleMember(), Info: Info{Node: "n1"}, Store: l.Store, Proposer: l, Caller: func(context.Context) Caller { return Caller{Role: ci.RoleViewer, Tenant: "shop"} }})
}

// BenchmarkFilteredRunList reports the time of a filtered page at 500 and at 50,000 runs.
// The goal is a ratio of at most 2.
func BenchmarkFilteredRunList(b *testing.B) {
	sizes := []*API{apiWithRuns(b, 500), apiWithRuns(b, 50_000)}
	for name, req := range map[string]*pb.ListRunsRequest{
		"branch":       {Branch: "release"},
		"branch+state": {Branch: "release", State: string(ci.RunCanceling), Workflow: "ci"},
		"commit":       {Sha: commitOf(2)[:8]},
	} {
		b.Run(name, func(b *testing.B) {
			var took [2]time.Duration
			for b.Loop() {
				for i, a := range sizes { // alternating, so that load on the machine affects both alike
					start := time.Now()
					if res, err := a.ListRuns(b.Context(), req); err != nil || len(res.GetRuns()) == 0 {
						b.Fatal(res, err)
					}
					took[i] += time.Since(start)
				}
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(took[0].Seconds()*1e6/float64(b.N), "µs/500-runs")
			b.ReportMetric(took[1].Seconds()*1e6/float64(b.N), "µs/50000-runs")
			b.ReportMetric(float64(took[1])/float64(took[0]), "ratio")
		})
	}
}
