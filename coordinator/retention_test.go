package coordinator

import (
	"fmt"
	"slices"
	"testing"
	"time"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/coordinator/runs/archive"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// Finished runs leave the state while leaders come and go. Each is listed once by
// every member, and a retry through any of them brings it back.
func TestClusterArchivesRuns(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	f := newTestCluster(t, func(c *Config) { c.Retention = archive.Policy{Runs: time.Second} })
	f.oneAgent()
	c := f.clientAt(f.indexOf(f.leader()))
	defer c.Close()
	var want []string
	submit := func(n int) {
		t.Helper()
		for range n {
			res, err := c.Submit(t.Context(), &slipway.SubmitRequest{WorkflowYaml: idleWorkflow, IdempotencyKey: fmt.Sprint("k", len(want))})
			if err != nil {
				t.Fatal(err)
			}
			want = append(want, res.GetRun().GetId())
		}
	}
	submit(20)
	eventually(t, "the first runs leave", func() bool {
		_, any := f.leader().wired().store.View().Archived(ci.DefaultTenant)
		return any
	})
	submit(20)
	f.leader().kill()
	submit(5)
	up := f.leader().wired()
	eventually(t, "all runs leave", func() bool { return up.store.View().Runs() == 0 })
	slices.Sort(want)
	slices.Reverse(want)
	for _, s := range f.members {
		if s.wired() == nil {
			continue
		}
		eventually(t, "the member follows", func() bool { return s.wired().store.View().Index() >= up.store.View().Index() })
		member := f.client(s)
		res, err := member.runs.ListRuns(t.Context(), &pb.ListRunsRequest{Limit: 100})
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, r := range res.GetRuns() {
			got = append(got, r.GetId())
		}
		if !slices.Equal(got, want) {
			t.Errorf("%d runs are listed, want %d", len(got), len(want))
		}
		old := want[len(want)-1]
		back, err := member.runs.RetryRun(t.Context(), &pb.RetryRunRequest{Run: old, Steps: []string{"build"}})
		if err != nil {
			t.Fatalf("retry: %v", err)
		}
		round := back.GetRun().GetRound()
		eventually(t, "it passes again", func() bool {
			r, err := member.runs.GetRun(t.Context(), &pb.GetRunRequest{Run: old})
			return err == nil && r.GetRun().GetRound() == round && r.GetRun().GetState() == "passed"
		})
	}
}
