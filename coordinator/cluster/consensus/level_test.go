package consensus

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// During an upgrade, nothing that the old binary cannot read enters the log. Afterwards, all members have the
// new level.
func TestNewOpsWaitForAllMembers(t *testing.T) {
	t.Parallel()
	h := bootstrapped(t, withoutBaseLevel)
	old, asked := h.follower(), h.all.leader(t)
	old.node.fakeOldVersion.Store(true)
	fresh := state.Command{Actor: ci.System, Op: &state.RotateKeys{What: state.KeyGossip, Old: []byte("old"), New: []byte("new"), Final: []byte("new")}}
	_, err := asked.node.Propose(soon(t), fresh)
	if ci.KindOf(err) != ci.Unavailable || !strings.Contains(err.Error(), old.cfg.ID) || !strings.Contains(err.Error(), "upgrade it first") {
		t.Fatalf("with an old member: %v", err)
	}
	h.all.settle(t)
	if v := old.node.cfg.Store.View(); v.Level() != 0 || v.Keys().Revision != 0 {
		t.Fatalf("the old member got what it cannot read: level %d", v.Level())
	}
	old.node.fakeOldVersion.Store(false)
	if _, err := old.node.Propose(soon(t), fresh); err != nil {
		t.Fatal(err)
	}
	h.all.settle(t)
	for _, m := range h.all {
		if v := m.node.cfg.Store.View(); v.Level() != state.Needs(fresh.Op) || v.Keys().Revision != 1 {
			t.Errorf("%s: level %d", m.cfg.ID, v.Level())
		}
	}
}

type opWithOptional struct {
	state.Tick
	Warnings []string `level:"4" optional:"true"`
}

// A field that the system fills in does not block ordinary work during an upgrade.
func TestOptionalFieldsWaitForAllMembers(t *testing.T) {
	t.Parallel()
	h := bootstrapped(t, withoutBaseLevel)
	old, leader := h.follower(), h.all.leader(t).node
	cmds := []state.Command{{Actor: ci.System, Op: &opWithOptional{Warnings: []string{"m"}}}}
	warnings := func() int {
		allowed, err := leader.ensureLevel(soon(t), cmds)
		if err != nil {
			t.Fatal(err)
		}
		return len(allowed[0].Op.(*opWithOptional).Warnings)
	}
	old.node.fakeOldVersion.Store(true)
	if n, level := warnings(), leader.cfg.Store.View().Level(); n != 0 || level != 0 {
		t.Fatalf("with an old member: %d warnings at level %d", n, level)
	}
	old.node.fakeOldVersion.Store(false)
	await(t, "the field is kept", func() bool { leader.levelRetry.Store(nil); return warnings() == 1 })
	if level := leader.cfg.Store.View().Level(); level != 4 {
		t.Errorf("level %d", level)
	}
}

type opWithPreference struct{ state.Tick }

func (*opWithPreference) PreferredLevel() int { return 6 }

// An op that only prefers a level raises it when it can, and is never refused.
func TestPreferredLevelWaitsForAllMembers(t *testing.T) {
	t.Parallel()
	h := bootstrapped(t, withoutBaseLevel)
	old, leader := h.follower(), h.all.leader(t)
	levelAfterOp := func() int {
		leader.node.preferredRetry.Store(nil)
		_, err := leader.node.ensureLevel(soon(t), []state.Command{{Actor: ci.System, Op: &opWithPreference{}}})
		if err != nil {
			t.Fatal(err)
		}
		return leader.level()
	}
	old.node.fakeOldVersion.Store(true)
	if level := levelAfterOp(); level != 0 {
		t.Fatalf("level %d with an old member", level)
	}
	old.node.fakeOldVersion.Store(false)
	await(t, "the preferred level", func() bool { return levelAfterOp() == 6 })
}
