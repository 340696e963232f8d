package coordinator

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/cluster/gossip"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// awaitStatus waits until the status and the metrics of every member satisfy ok.
func (f *testCluster) awaitStatus(what string, ok func(status *pb.GetClusterResponse, metrics string) bool) {
	f.t.Helper()
	for _, s := range f.members {
		c := f.client(s)
		api := slipwayv1connect.NewClusterServiceClient(c.http, c.url, connect.WithInterceptors(f.bearer()))
		var status *pb.GetClusterResponse
		testkit.Within(f.t, testTimeout, what, func() bool {
			var err error
			status, err = api.GetCluster(f.t.Context(), &pb.GetClusterRequest{})
			scrape := httptest.NewRecorder()
			s.wired().metricSet.Handler().ServeHTTP(scrape, httptest.NewRequest(http.MethodGet, "/metrics", nil))
			return err == nil && ok(status, scrape.Body.String())
		}, func() any { return status })
	}
}

func warnsOfClock(status *pb.GetClusterResponse, text string) bool {
	warnings := strings.Join(status.GetWarnings(), "\n")
	return strings.Count(warnings, "its clock") == min(1, len(text)) && strings.Contains(warnings, text)
}

// The agent has no gossip, and is connected to one follower.
func TestEveryMemberReportsClocksAndLatency(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	f := newTestCluster(t, nil)
	follower := f.followers()[0]
	agent := f.agentAt(func() string { return follower.currentInfo().NodeAddr })
	f.awaitStatus("the members are measured, and an older agent is not", func(status *pb.GetClusterResponse, metrics string) bool {
		for _, m := range status.GetMembers() {
			if m.ClockOffsetSeconds == nil || m.FsyncSeconds == nil || (m.CommitSeconds != nil) != m.GetLeader() {
				return false
			}
		}
		exported := strings.Count(metrics, `role="coordinator"`) == 3 && strings.Contains(metrics, "\nslipway_raft_fsync_latency_seconds ")
		return exported && len(status.GetAgentClocks()) == 0 && strings.Contains(metrics, `state="ready"} 1`)
	})

	agent.clockOffset.Store(new(7 * time.Minute))
	series := regexp.MustCompile(`slipway_clock_offset_seconds{name="builder",node="\w+",role="agent"} 4[12]\d`)
	f.awaitStatus("the fast agent is named", func(status *pb.GetClusterResponse, metrics string) bool {
		return warnsOfClock(status, "agent builder: its clock is 7m0s ahead of the cluster's") && series.MatchString(metrics)
	})
	agent.clockOffset.Store(new(time.Duration(0)))
	f.awaitStatus("the warning clears", func(status *pb.GetClusterResponse, metrics string) bool {
		return warnsOfClock(status, "") && len(status.GetAgentClocks()) == 1 && !series.MatchString(metrics)
	})
}

func TestSilentAgentIsMeasuredThroughGossip(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	f := newTestCluster(t, func(cfg *Config) { cfg.SuspectAfter = 2 * time.Second })
	first := f.members[0]
	agent := f.agentAt(func() string { return first.currentInfo().NodeAddr }) // its heartbeats have no time
	eventually(t, "the agent registers", func() bool { return len(first.wired().store.View().Agents()) == 1 })
	_ = agent.tasks.Stop()

	self := agent.tls.Identity()
	node, err := gossip.Start(gossip.Config{
		NodeName: self.NodeID, Bind: "127.0.0.1:0", Key: first.cfg.GossipKey, Cluster: self.Cluster, Seeds: f.gossip,
		Meta: gossip.Meta{Role: "agent", NodeID: self.NodeID}, Log: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	tasks := lifecycle.NewTasks(t.Context())
	defer func() { _ = tasks.Stop() }()
	tasks.Go("gossip", func(ctx context.Context) { _ = node.Run(ctx) })
	f.awaitStatus("the agent's clock is known", func(status *pb.GetClusterResponse, _ string) bool {
		return len(status.GetAgentClocks()) == 1 && warnsOfClock(status, "")
	})
}
