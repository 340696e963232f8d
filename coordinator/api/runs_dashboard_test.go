package api

import (
	"math"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestQueueCountsOnlyTheSlotsOfVisiblePools(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.dedicatedAgent("a7", "private", "shop")
	spec := secretGroup(t)
	spec.Slots = 4
	now := time.Now()
	for pool, hosts := range map[string]int{"default": 1, "shop-hosts": 2} {
		spec.ASG = pool
		b.do(&state.PutScaleGroup{Pool: pool, Group: "g", Spec: spec})
		group := scale.Key(pool + "/g")
		b.do(&state.SampleScaleGroup{Group: group, Sample: scale.Sample{At: now.Add(-23 * time.Hour), Hosts: hosts}})
		b.do(&state.SampleScaleGroup{Group: group, Sample: scale.Sample{At: now.Add(-6 * time.Hour)}})
	}
	for tenant, want := range map[ci.TenantID]float64{"shop": 12, ci.DefaultTenant: 4} {
		res, err := dashboardService{b.api}.ListQueue(callerContext(t, "ada", tenant), &pb.ListQueueRequest{WaitHours: 24})
		if err != nil {
			t.Fatal(err)
		}
		periods := res.GetWaits()
		if got := periods[30].GetSlots(); math.Abs(got-want) > 1e-9 {
			t.Errorf("%s had %v slots 12 hours ago, want %v", tenant, got, want)
		}
		if got := periods[50].GetSlots(); got != 0 {
			t.Errorf("%s had %v slots after the hosts had stopped", tenant, got)
		}
		seesAgent := periods[58].GetSlots()+periods[59].GetSlots() > 0
		if seesAgent != (tenant == "shop") {
			t.Errorf("%s counts the agent of shop: %v", tenant, seesAgent)
		}
	}
}
