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
				b := newFixture(t)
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
	b := newFixture(t)
	b.must(&state.SetLimits{Tenant: "t", Quota: ci.Quota{MilliCPU: 2000, Memory: 1 << 30}})
	for want, r := range map[string]ci.Resources{"resources.cpu": {MilliCPU: 2001}, "resources.memory": {Memory: 2 << 30}} {
		if why, exceeded := (&quotas{view: b.store.View()}).exceeded(Need{Tenant: "t", Resources: r}); !exceeded || !strings.Contains(why.Detail, want) {
			t.Errorf("%+v: %+v", r, why)
		}
	}
}

func TestServicesCountTowardQuota(t *testing.T) {
	t.Parallel()
	const mi = 1 << 20
	step := &ci.Step{Services: []ci.StepService{{Resources: ci.Resources{MilliCPU: 250, Memory: 100 * mi}}, {}}}
	for name, c := range map[string]struct {
		quota               ci.Quota
		asked, own, reserve ci.Resources
	}{
		"no limits":   {reserve: ci.Resources{MilliCPU: 250, Memory: 100 * mi}},
		"step limit":  {asked: ci.Resources{Memory: 64 * mi}, own: ci.Resources{Memory: 64 * mi}, reserve: ci.Resources{MilliCPU: 250, Memory: 676 * mi}},
		"large quota": {quota: ci.Quota{MilliCPU: 8000}, own: ci.Resources{MilliCPU: 1000}, reserve: ci.Resources{MilliCPU: 1750, Memory: 100 * mi}},
		"small quota": {quota: ci.Quota{MilliCPU: 1000}, own: ci.Resources{MilliCPU: 250}, reserve: ci.Resources{MilliCPU: 1000, Memory: 100 * mi}},
		"too small":   {quota: ci.Quota{MilliCPU: 750}, own: ci.Resources{MilliCPU: 750}, reserve: ci.Resources{MilliCPU: 1500, Memory: 100 * mi}},
	} {
		b := newFixture(t)
		b.must(&state.SetLimits{Tenant: "t", Quota: c.quota})
		got := (&quotas{view: b.store.View()}).request("t", step, step.Reservation(c.asked))
		if own := step.OwnResources(got); got != c.reserve || own != c.own {
			t.Errorf("%s: reserves %+v, of which %+v for the step; want %+v and %+v", name, got, own, c.reserve, c.own)
		}
	}
}
