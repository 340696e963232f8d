package state

import (
	"bytes"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

func rejoinOps() []Op {
	at := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	return []Op{
		&ConfirmCertificate{ID: "n1", Issued: at},
		&RejoinAgent{ID: "n1", Issued: at, Expires: at.Add(time.Hour), Window: 100_000 * time.Hour, From: "192.0.2.1"},
	}
}

// joinedWorld has the agent n1, and returns a rejoin with a certificate that is issued now.
func joinedWorld(t *testing.T) (*world, RejoinAgent) {
	t.Helper()
	w := newWorld(t)
	w.must(&RaiseLevel{Level: rejoinLevel})
	w.joinToken(ci.JoinToken{ID: "t1", Hash: "h1", Role: ci.NodeAgent, Uses: 1}, time.Hour)
	w.must(admit("n1", "k1", "h1"))
	w.must(&RegisterAgent{Agent: agentOf("n1", 1)})
	now := w.stamp().Wall
	return w, RejoinAgent{ID: "n1", Issued: now, Expires: now.Add(time.Hour), Window: 30 * 24 * time.Hour, From: "192.0.2.1"}
}

func TestRejoin(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		prepare func(*world, *RejoinAgent)
		refusal string
	}{
		"within the window":     {func(*world, *RejoinAgent) {}, ""},
		"after a lost response": {func(w *world, op *RejoinAgent) { w.must(op) }, ""},
		"confirmed certificate": {func(w *world, op *RejoinAgent) { w.must(&ConfirmCertificate{ID: "n1", Issued: op.Issued}) }, ""},
		"superseded certificate": {func(w *world, op *RejoinAgent) {
			w.must(&ConfirmCertificate{ID: "n1", Issued: op.Issued.Add(time.Second)})
		}, "old copy"},
		"a newer certificate rejoined": {func(w *world, op *RejoinAgent) {
			w.must(op)
			op.Issued = op.Issued.Add(-time.Second)
		}, "old copy"},
		"removed":           {func(w *world, _ *RejoinAgent) { w.must(&RemoveNode{ID: "n1", Role: ci.NodeAgent}) }, "was removed"},
		"no row":            {func(_ *world, op *RejoinAgent) { op.ID = "a1" }, "no record"},
		"beyond the window": {func(_ *world, op *RejoinAgent) { op.Window = time.Minute }, "rejoin_window is 1m0s"},
		"turned off":        {func(_ *world, op *RejoinAgent) { op.Window = 0 }, "turned off"},
		"swept": {func(w *world, _ *RejoinAgent) {
			w.must(&LeaveAgent{ID: "n1", Incarnation: 1})
			w.now += leftLife
			w.must(&Tick{})
		}, "no record"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w, op := joinedWorld(t)
			w.now += 2 * time.Hour
			c.prepare(w, &op)
			if c.refusal != "" {
				w.refused(&op, ci.Forbidden, c.refusal)
				return
			}
			w.must(&op)
			var last *ci.AuditEntry
			w.s.View().AuditDesc(AuditKey{}, func(_ AuditKey, e *ci.AuditEntry) bool { last = e; return false })
			if last.Action != "node.rejoin" || last.After != "agent n1 host-n1" {
				t.Errorf("audit entry %+v", last)
			}
		})
	}
}

// An agent without a row would be admitted to the shared pool, so the row must outlive the certificate.
func TestRejoinPostponesTheSweep(t *testing.T) {
	t.Parallel()
	w, op := joinedWorld(t)
	w.must(&LeaveAgent{ID: "n1", Incarnation: 1})
	w.now += leftLife - time.Hour
	w.must(&op)
	w.now += leftLife - time.Hour
	w.must(&Tick{})
	if w.s.View().Node("n1") == nil {
		t.Error("the row was swept")
	}
}

func TestRejoinAfterRestore(t *testing.T) {
	t.Parallel()
	w, op := joinedWorld(t)
	snapshot := saved(t, w.s).Bytes()
	restore := func(into *world) {
		into.now = w.now + 2*time.Hour
		snap, _, err := into.s.View().Rebase(bytes.NewReader(snapshot), user, into.stamp())
		var b bytes.Buffer
		if err != nil || snap.Persist(&b) != nil || into.s.Restore(&b) != nil {
			t.Fatalf("cannot restore: %v", err)
		}
		into.index, into.past = into.s.View().Index(), newPastViews()
	}
	restore(w)
	w.must(&op)

	fresh := &world{t: t, s: New(), actor: user, past: newPastViews()}
	fresh.must(&InitCluster{ID: "c1", Seed: []byte("another seed")})
	for range 2 { // the second restore finds the snapshot's seed
		restore(fresh)
		fresh.refused(&op, ci.Forbidden, "restored from a snapshot")
	}
	op.Issued = fresh.stamp().Wall
	fresh.must(&op)
}
