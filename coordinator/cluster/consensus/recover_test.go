package consensus

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Two of three coordinators are permanently lost. The third recovers with all acknowledged changes, new nodes
// join it, and the lost ones are refused.
func TestRecover(t *testing.T) {
	t.Parallel()
	h := bootstrapped(t)
	survivor, lost := h.all[0], slices.Clone(h.all[1:])
	log := survivor.cfg.Log
	yes := func(Survivor) error { return nil }
	if err := Recover(survivor.cfg.Dir, log, yes); ci.KindOf(err) != ci.Conflict || !strings.Contains(err.Error(), "in use") {
		t.Fatalf("recovered a node that runs: %v", err)
	}
	for _, m := range slices.Clone(h.all) {
		h.kill(m)
	}

	no := errors.New("no")
	var found Survivor
	if err := Recover(survivor.cfg.Dir, log, func(s Survivor) error { found = s; return no }); !errors.Is(err, no) {
		t.Fatal(err)
	}
	slices.Sort(found.Others)
	want := []string{lost[0].cfg.ID, lost[1].cfg.ID}
	slices.Sort(want)
	if found.Node != survivor.cfg.ID || found.Cluster != h.ca.Cluster() || found.LastTerm == 0 || found.Epoch != 1 || !slices.Equal(found.Others, want) {
		t.Errorf("found %+v", found)
	}
	if err := Recover(survivor.cfg.Dir, log, func(s Survivor) error {
		if s.LastIndex != found.LastIndex || s.LastTerm != found.LastTerm {
			t.Errorf("a look has changed the log: %+v, before %+v", s, found)
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}

	if err := survivor.start(h.ca); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = survivor.kill() })
	survivor.tasks.Go("lead", func(ctx context.Context) { _ = survivor.node.Lead(ctx, survivor.node.KeepMembers) })
	h.all = append(h.all, survivor)
	h.enter(survivor)
	survivor.mustLead(t)
	if !survivor.has("one") {
		t.Error("what was acknowledged is lost")
	}
	survivor.propose(t, "two")
	v := survivor.node.cfg.Store.View()
	if v.Cluster().Epoch != 2 || v.Fence() < 1<<32 || v.Removed(lost[0].cfg.ID) == nil || v.Removed(lost[1].cfg.ID) == nil {
		t.Errorf("epoch %d, fence %d", v.Cluster().Epoch, v.Fence())
	}
	if v.Index() <= state.FirstIndex(2) {
		t.Errorf("the log continues at %d, which the lost members may have used", v.Index())
	}
	b, c := h.add(3, "2"), h.add(3, "3")
	h.awaitSuffrage("three voters again", map[*member]string{survivor: "v", b: "v", c: "v"})
	h.all.settle(t)
	if !b.has("one") || !c.has("two") {
		t.Error("the new members lack what the survivor has")
	}
}

func TestRecoverNothing(t *testing.T) {
	t.Parallel()
	m := newMember(t)
	never := func(Survivor) error { t.Error("asked about nothing"); return nil }
	if err := Recover(m.cfg.Dir, m.cfg.Log, never); ci.KindOf(err) != ci.NotFound {
		t.Errorf("an empty folder: %v", err)
	}
	if _, err := NodeID(m.cfg.Dir); err != nil {
		t.Fatal(err)
	}
	if err := Recover(m.cfg.Dir, m.cfg.Log, never); ci.KindOf(err) != ci.Conflict || !strings.Contains(err.Error(), "member") {
		t.Errorf("a node that was never a member: %v", err)
	}
}
