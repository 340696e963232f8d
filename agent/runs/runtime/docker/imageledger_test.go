package docker

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
)

func newTestLedger(path string) *imageLedger {
	return openImageLedger(path, slog.New(slog.DiscardHandler))
}

// A held image cannot be removed, and an inspection from before a removal must be repeated.
func TestLedgerHolds(t *testing.T) {
	t.Parallel()
	b := newTestLedger("")
	never := func() error { t.Error("a held image went"); return nil }
	v := b.version()
	release, ok, err := b.hold(t.Context(), "a", v, false)
	if !ok || err != nil {
		t.Fatal(ok, err)
	}
	if err := b.remove("a", never); !errors.Is(err, runtime.ErrInUse) {
		t.Errorf("held: %v", err)
	}
	release()
	failing := errors.New("no")
	if err := b.remove("a", func() error {
		if err := b.remove("a", never); !errors.Is(err, runtime.ErrInUse) {
			t.Errorf("twice: %v", err)
		}
		return failing
	}); !errors.Is(err, failing) {
		t.Errorf("remove: %v", err)
	}
	if _, ok, _ := b.hold(t.Context(), "a", v, false); ok {
		t.Error("held what may have gone since it was looked at")
	}
	if _, ok, _ := b.hold(t.Context(), "a", b.version(), false); !ok {
		t.Error("cannot hold after looking again")
	}
}

// hold waits for a removal in progress, and then requires another inspection.
func TestLedgerWaits(t *testing.T) {
	t.Parallel()
	b := newTestLedger("")
	begun, end := make(chan struct{}), make(chan struct{})
	tasks := lifecycle.NewTasks(t.Context())
	tasks.Go("remove", func(context.Context) {
		_ = b.remove("a", func() error { close(begun); <-end; return nil })
	})
	<-begun
	held := make(chan bool, 1)
	v := b.version()
	tasks.Go("hold", func(ctx context.Context) {
		_, ok, _ := b.hold(ctx, "a", v, false)
		held <- ok
	})
	select {
	case <-held:
		t.Error("it did not wait")
	case <-time.After(20 * time.Millisecond):
	}
	close(end)
	if <-held {
		t.Error("held what had gone")
	}
	_ = tasks.Stop()
}

// An uncertain use counts only for an image that steps have used before.
func TestLedgerUsed(t *testing.T) {
	t.Parallel()
	b := newTestLedger("")
	now := time.Now()
	b.now = func() time.Time { return now }
	ids := map[string]bool{"a": true}
	b.reconcile(ids, now)
	for _, c := range []struct{ sure, counts bool }{{false, false}, {true, true}, {false, true}} {
		now = now.Add(time.Hour)
		b.noteUse("a", c.sure)
		if got := b.reconcile(ids, now)["a"].Used.Equal(now); got != c.counts {
			t.Errorf("sure %t: counts %t", c.sure, got)
		}
	}
}

// An image recorded while the engine's list was being read keeps its record, even if the list lacks it.
func TestLedgerWithStaleList(t *testing.T) {
	t.Parallel()
	b := newTestLedger("")
	now := time.Now()
	b.now = func() time.Time { return now }
	listed := now
	b.noteUse("a", true)
	for _, known := range []bool{true, false} {
		b.reconcile(nil, listed)
		if _, ok := b.images["a"]; ok != known {
			t.Errorf("known: %t, want %t", ok, known)
		}
		listed = now.Add(time.Second)
	}
}

func TestLedgerPersists(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "images.json")
	b := newTestLedger(path)
	for _, id := range []string{"pulled", "used", "built"} {
		if _, ok, err := b.hold(t.Context(), id, 0, id == "pulled"); !ok || err != nil {
			t.Fatal(ok, err)
		}
	}
	b.noteNamed("built", "app:1")
	b.reconcile(map[string]bool{"pulled": true, "used": true, "built": true, "seen": true}, time.Now())
	again := newTestLedger(path)
	got := again.reconcile(map[string]bool{"pulled": true, "used": true, "built": true, "seen": true, "new": true}, time.Now())
	if !got["pulled"].Pulled || got["used"].Pulled || got["used"].Used.IsZero() || !got["seen"].Used.IsZero() || !got["seen"].Seen.Equal(b.images["seen"].Seen) || got["new"].Seen.IsZero() {
		t.Errorf("%+v", got)
	}
	for _, c := range []struct {
		what Reclaim
		mine string
	}{{ReclaimPulled, "pulled"}, {ReclaimUsed, "pulled built"}, {ReclaimAll, "pulled used built seen"}} {
		mine := ""
		for _, id := range []string{"pulled", "used", "built", "seen"} {
			if !c.what.foreign(got[id], []string{"app:1"}) {
				mine += " " + id
			}
		}
		if mine != " "+c.mine {
			t.Errorf("%s: may delete%s", c.what, mine)
		}
	}
	if !ReclaimPulled.foreign(imageRecord{}, nil) || ReclaimUsed.foreign(imageRecord{}, nil) {
		t.Error("images without a name")
	}
}
