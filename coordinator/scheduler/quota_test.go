package scheduler

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestQuota(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		quota ci.Quota
		want  int // of four steps that set no resources
		why   string
	}{
		"steps":       {ci.Quota{Running: 2}, 2, "quota of running steps, which is 2"},
		"CPU":         {ci.Quota{MilliCPU: 3500}, 3, "CPU quota, which is 3.5 CPUs"},
		"memory":      {ci.Quota{Memory: 2 << 30}, 2, "memory quota, which is 2048 MiB"},
		"small quota": {ci.Quota{MilliCPU: 500, Memory: 1 << 20}, 1, "CPU quota"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				b := newBed(t)
				b.agent("a", 8)
				b.must(&state.SetLimits{Tenant: "t", Quota: c.quota})
				b.run("r", 4, 0)
				b.schedule(func(s *Scheduler) {
					why, _ := s.Why("r", "s3")
					if b.assigned("r") != c.want || why.Code != ci.WaitTenantQuota || !strings.Contains(why.Message, c.why) {
						t.Fatalf("%d assigned; %+v", b.assigned("r"), why)
					}
					first := b.store.View().Run("r").Steps[0].Last()
					b.must(&state.LoseAttempt{Run: "r", Step: "s0", Attempt: first.ID, Fence: first.Fence, Reason: ci.ReasonAgentLost})
					synctest.Wait()
					if b.assigned("r") != c.want {
						t.Errorf("%d assigned after one step has ended", b.assigned("r"))
					}
					b.must(&state.SetLimits{Tenant: "t"})
					synctest.Wait()
					if b.assigned("r") != 3 {
						t.Errorf("%d assigned after the quota was lifted", b.assigned("r"))
					}
				})
			})
		})
	}
}

func TestStepLargerThanQuota(t *testing.T) {
	t.Parallel()
	b := newBed(t)
	b.must(&state.SetLimits{Tenant: "t", Quota: ci.Quota{MilliCPU: 2000, Memory: 1 << 30}})
	for want, r := range map[string]ci.Resources{"resources.cpu": {MilliCPU: 2001}, "resources.memory": {Memory: 2 << 30}} {
		if why, over := (&quotas{view: b.store.View()}).exceeded(Need{Tenant: "t", Resources: r}); !over || !strings.Contains(why.Detail, want) {
			t.Errorf("%+v: %+v", r, why)
		}
	}
}
