package state

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestKeysAreReplacedInPhases(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	rotation := func(have uint64) *RotateKeys {
		return &RotateKeys{What: KeyAuthority, Have: have, Old: []byte("old"), New: []byte("new"), Final: []byte("final")}
	}
	w.must(&AdvanceKeys{})
	if k := w.s.View().Keys(); k.Revision != 0 || k.Phase != KeyRest {
		t.Fatalf("a phase without a rotation: %+v", k)
	}
	for _, bad := range []*RotateKeys{{What: KeyGossip, New: []byte("n")}, {What: "lock", Old: []byte("o"), New: []byte("n"), Final: []byte("f")}} {
		if err := w.try(bad); ci.KindOf(err) != ci.Invalid {
			t.Errorf("%+v: %v", bad, err)
		}
	}
	w.must(rotation(0))
	if err := w.try(rotation(0)); ci.KindOf(err) != ci.Conflict {
		t.Errorf("two at once: %v", err)
	}
	for _, want := range []struct {
		revision   uint64
		phase      KeyPhase
		now, other string
	}{
		{1, KeyInstall, "old", "new"}, {2, KeyUse, "new", "old"}, {3, KeyRemove, "final", ""}, {3, KeyRest, "final", ""}, {3, KeyRest, "final", ""},
	} {
		k := w.s.View().Keys()
		if k.Revision != want.revision || k.Phase != want.phase || string(k.Now) != want.now || string(k.Other) != want.other {
			t.Fatalf("keys %+v, want %+v", k, want)
		}
		again := New()
		if err := again.Restore(saved(t, w.s)); err != nil || again.Hash() != w.s.Hash() {
			t.Fatalf("%s: a snapshot has other keys (%v)", k.Phase, err)
		}
		w.must(&AdvanceKeys{Revision: k.Revision - 1, Phase: k.Phase}) // from a deposed leader
		w.must(&AdvanceKeys{Revision: k.Revision, Phase: k.Phase})
	}
	w.must(rotation(7)) // the state was restored from before some rotations
	if k := w.s.View().Keys(); k.Revision != 8 || k.Phase != KeyInstall {
		t.Errorf("a second rotation: %+v", k)
	}
}
