package scheduler

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestPlaceByCapabilityAndHostAccess(t *testing.T) {
	t.Parallel()
	current := func(h *Host) { h.Agent.Capabilities = ci.Capabilities() }
	own := func(h *Host) { h.Pool = ci.Pool{Name: "p", Tenant: "t"} }
	withoutCapabilities := func(h *Host) { h.Agent.Capabilities = nil }
	release7 := func(h *Host) { h.Agent.Capabilities = []ci.Capability{"secrets", "restricted", "cache_versions"} }
	later := []ci.Capability{"of_a_later_release"}
	hasLater := func(h *Host) { h.Agent.Capabilities = declaring(later...) }
	for name, c := range map[string]struct {
		need  Need
		hosts []*Host
		agent ci.AgentID
		code  ci.WaitCode
	}{
		"row of 0.1.0":              {Need{}, []*Host{host("a", withoutCapabilities)}, "", ci.WaitUpgrade},
		"row of 0.7.0":              {Need{}, []*Host{host("a", release7)}, "", ci.WaitUpgrade},
		"old and current agent":     {Need{}, []*Host{host("a", release7), host("b", current)}, "b", ""},
		"later capability, missing": {Need{Requires: later}, []*Host{host("a", current)}, "", ci.WaitUpgrade},
		"later capability":          {Need{Requires: later}, []*Host{host("a", current), host("b", hasLater)}, "b", ""},
		"restricted container":      {Need{Restricted: true}, []*Host{host("a", current)}, "a", ""},
		"restricted host step":      {Need{Restricted: true, Host: true}, []*Host{host("a", current)}, "", ci.WaitHostAccess},
		"restricted, own pool":      {Need{Restricted: true, Host: true}, []*Host{host("a", current), host("b", own)}, "b", ""},
		"fork host step, own pool":  {Need{Untrusted: true, Host: true}, []*Host{host("a", own)}, "", ci.WaitHostAccess},
	} {
		c.need.Tenant, c.need.Executor, c.need.Queue = "t", "docker", "default"
		if agent, why := place(c.need, &Fleet{hosts: c.hosts}); agent != c.agent || why.Code != c.code {
			t.Errorf("%s: got %q, %+v; want %q, %q", name, agent, why, c.agent, c.code)
		}
	}
}

// A group that is at zero hosts has only the offers of its hosts before the upgrade.
func TestOfferOfAnOldHostPromisesACurrentOne(t *testing.T) {
	t.Parallel()
	offer := scale.Offer{Profile: scale.Profile{Capabilities: []ci.Capability{"secrets", ci.CapBuild}}}
	a := new(Fleet).emptyHost(&group{Group: &scale.Group{}}, offer).Agent
	if a.TooOld() || !slices.Contains(a.Capabilities, ci.CapBuild) || slices.Contains(a.Capabilities, ci.CapPrivateEngine) {
		t.Errorf("a new host is expected to have %v", a.Capabilities)
	}
}

func TestGrantAppliesToWaitingSteps(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t)
		b.agent("a", 4)
		b.must(&state.SetGrant{Tenant: "t", Grant: ci.GrantHostAccess})
		b.run("r", 1, 0)
		b.schedule(func(s *Scheduler) {
			if why, _ := s.Why("r", "s0"); b.assigned("r") != 0 || why.Code != ci.WaitHostAccess {
				t.Fatalf("without the grant: %d assigned, %+v", b.assigned("r"), why)
			}
			b.must(&state.SetGrant{Tenant: "t", Grant: ci.GrantHostAccess, Held: true})
			synctest.Wait()
			if b.assigned("r") != 1 {
				t.Error("the step still waits after the grant")
			}
		})
	})
}
