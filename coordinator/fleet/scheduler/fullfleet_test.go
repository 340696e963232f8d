package scheduler

import (
	"fmt"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestPassStopsWhenNoSlotIsFree(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	watch := b.store.Watch()
	defer watch.Close()
	for i := range 20 {
		name := fmt.Sprint("r", i)
		b.must(&state.CreateTenant{Tenant: ci.Tenant{ID: ci.TenantID(name)}})
		b.queueWithCores(name, ci.TenantID(name), 2)
	}
	b.must(&state.SetLimits{Tenant: "r19", Quota: ci.Quota{MilliCPU: 1000}})
	p := newPlanner()
	pass := func(now ci.ClusterTime) (refused int, next ci.ClusterTime) {
		p.sync(b.store.View(), watch.Changed())
		p.enqueueReady(now)
		placed, next := p.pass(b.store.View(), now)
		for _, op := range placed {
			b.must(op)
		}
		for _, l := range p.lanes {
			if l.refusedPass == p.passes {
				refused++
			}
		}
		return refused, next
	}
	pass(0)
	b.agent("a", 2)

	refused, next := pass(ci.ClusterTime(time.Millisecond))
	if refused != 0 || len(p.waiting) != 18 {
		t.Errorf("with two slots, the pass refused %d lanes and left %d steps", refused, len(p.waiting))
	}
	backlog := p.backlog(b.store.View())
	if backlog[Wait{"default", ci.WaitAgentsFull}] != 17 || backlog[Wait{"default", ci.WaitTenantQuota}] != 1 {
		t.Errorf("the skipped lanes have the reasons %v", backlog)
	}
	refused, _ = pass(next)
	if next != ci.ClusterTime(reservationSearchInterval) || refused != 18 {
		t.Errorf("the next pass, at %s, visited %d lanes; reservations need all within a second", next, refused)
	}
}
