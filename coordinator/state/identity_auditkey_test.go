package state

import (
	"bytes"
	"slices"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func setAuditKey(public string) *SetAuditSigningKey {
	return &SetAuditSigningKey{PublicKey: public, Private: ci.Sealed{Key: "dk", Data: []byte("sealed " + public)}}
}

func TestAuditSigningKey(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	check := func(when string, v *View, public string, restored bool, retired ...string) {
		t.Helper()
		key, derived := AuditSigningKeyOf(v)
		if derived || key.PublicKey != public || key.Restored != restored || !slices.Equal(key.Retired, retired) || v.DataKey(key.Private.Key) == nil {
			t.Errorf("%s: %+v, derived: %t", when, key, derived)
		}
	}
	restore := func(into *View, snapshot []byte) *View {
		snap, _, err := into.Rebase(bytes.NewReader(snapshot), user, w.stamp())
		var b bytes.Buffer
		s := New()
		if err != nil || snap.Persist(&b) != nil || s.Restore(&b) != nil {
			t.Fatalf("cannot restore: %v", err)
		}
		return s.View()
	}
	if _, derived := AuditSigningKeyOf(w.s.View()); !derived {
		t.Error("an upgraded cluster does not use its derived key")
	}
	beforeKeys := saved(t, w.s).Bytes()
	w.fails(setAuditKey("k1"), ci.Invalid)
	w.must(&PutDataKeys{Keys: []ci.DataKey{{ID: "dk"}}})
	w.must(setAuditKey("k1"))
	withFirst := saved(t, w.s).Bytes()
	late := setAuditKey("late")
	late.First = true
	for _, op := range []Op{late, setAuditKey("k2"), setAuditKey("k2"), setAuditKey("k1")} {
		w.must(op)
	}
	check("after repeats", w.s.View(), "k2", false, "k1")
	check("restored to the derived key's time", restore(w.s.View(), beforeKeys), "k2", false, "k1")
	check("restored to the first key's time", restore(w.s.View(), withFirst), "k2", false, "k1")

	fresh := &world{t: t, s: New(), actor: user, past: newPastViews()}
	fresh.must(&InitCluster{ID: "c1", Seed: make([]byte, SeedSize)})
	if key, derived := AuditSigningKeyOf(fresh.s.View()); key != nil || derived {
		t.Error("a new cluster has a key")
	}
	check("restored twice into a new cluster", restore(restore(fresh.s.View(), withFirst), withFirst), "k1", true)
}
