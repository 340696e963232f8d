package api

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/cluster/clocks"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestMemberClockWarnings(t *testing.T) {
	t.Parallel()
	const fast = "its clock is 7m0s ahead of the cluster's"
	const invalid = "x509: certificate has expired or is not yet valid"
	report := clocks.Report{Offsets: map[string]time.Duration{"fast": 7 * time.Minute, "good": 0}}
	for name, tc := range map[string]struct{ answeredBy, ofFast, ofGood, want string }{
		"it answers":            {answeredBy: "good", want: fast},
		"it fails TLS":          {answeredBy: "good", ofFast: invalid, want: fast + ", and it does not answer because TLS fails"},
		"its port is closed":    {answeredBy: "good", ofFast: "connection refused", want: fast},
		"it reaches no others":  {answeredBy: "fast", ofGood: invalid, want: fast + ", and other members do not answer it because TLS fails"},
		"another one fails TLS": {answeredBy: "older", ofGood: invalid, want: fast},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			wrong, good, older := &pb.ClusterMember{Node: "fast", Problem: tc.ofFast}, &pb.ClusterMember{Node: "good", Problem: tc.ofGood}, &pb.ClusterMember{Node: "older"}
			addMemberClocks(&pb.GetClusterResponse{AnsweredBy: tc.answeredBy, Members: []*pb.ClusterMember{wrong, good, older}}, report)
			if !slices.Equal(wrong.GetWarnings(), []string{tc.want + clockRemedy}) || wrong.GetClockOffsetSeconds() != 420 {
				t.Errorf("the fast member is %v", wrong)
			}
			if good.ClockOffsetSeconds == nil || older.ClockOffsetSeconds != nil || len(good.GetWarnings())+len(older.GetWarnings()) > 0 {
				t.Errorf("the others are %v and %v", good, older)
			}
		})
	}
}

func TestAgentClocksAreLimitedToTheCaller(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.do(&state.CreatePool{Pool: ci.Pool{Name: "own", Tenant: "shop"}})
	b.do(&state.CreateJoinToken{Token: ci.JoinToken{ID: "j", Hash: "jh", Role: ci.NodeAgent, Uses: 100, Pool: "own"}, TTL: time.Hour})
	report := clocks.Report{Offsets: map[string]time.Duration{}}
	for i := range maxUnhealthyNamed + 2 {
		id := fmt.Sprint("shop-", i)
		b.do(&state.AdmitNode{Node: ci.Node{ID: id, Role: ci.NodeAgent, Key: id}, Hash: "jh"})
		b.do(&state.RegisterAgent{Agent: ci.Agent{ID: ci.AgentID(id), Name: id, BootID: "b", Slots: 1}})
		report.Offsets[id] = -time.Duration(i+1) * time.Minute
	}
	own, other := &pb.GetClusterResponse{}, &pb.GetClusterResponse{}
	addAgentClocks(own, report, b.store.View(), Caller{Role: ci.RoleViewer, Tenant: "shop"})
	addAgentClocks(other, report, b.store.View(), Caller{Role: ci.RoleAdmin, Tenant: ci.DefaultTenant})
	warnings := own.GetWarnings()
	if len(own.GetAgentClocks()) != len(report.Offsets) || len(warnings) != maxUnhealthyNamed+1 {
		t.Fatalf("the tenant sees %v", own)
	}
	if !strings.HasPrefix(warnings[0], "agent shop-11: its clock is 12m0s behind") || !strings.HasPrefix(warnings[maxUnhealthyNamed], "2 more agents") {
		t.Errorf("the warnings are %q", warnings)
	}
	if len(other.GetAgentClocks())+len(other.GetWarnings()) > 0 {
		t.Errorf("another tenant sees %v", other)
	}
}
