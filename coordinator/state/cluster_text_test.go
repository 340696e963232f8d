package state

import (
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Truncation keeps characters intact, because pages and snapshots contain the text.
func TestTextIsCutBetweenCharacters(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	long := "a" + strings.Repeat("é", 2*MaxRefusal)
	w.must(&RecordRefusal{Action: "node.admit", Principal: long, Reason: long})
	w.must(&StartUpgrade{Upgrade: ci.Upgrade{ID: "u", MaxParallel: 1, MaxFailures: 1, Agents: []ci.AgentUpgrade{{ID: "a1"}}}})
	w.must(&UpgradeAgent{Upgrade: "u", Agent: "a1", State: ci.AgentUpgrading, Reason: long})
	w.s.View().AuditDesc(AuditKey{}, func(_ AuditKey, e *ci.AuditEntry) bool {
		if !utf8.ValidString(e.Before) || !utf8.ValidString(e.Reason) {
			t.Errorf("the audit holds half a character: %+v", e)
		}
		return true
	})
	if why := w.s.View().Upgrade().Agents[0].Reason; len(why) < MaxRefusal-1 || !utf8.ValidString(why) {
		t.Errorf("the upgrade holds %q", why)
	}
	named := agentOf("a2", 1)
	named.Name = long
	w.must(&RegisterAgent{Agent: named})
	w.s.View().Events(EventCursor{}, func(_ EventCursor, _ time.Time, e *ci.Event) bool {
		if len(e.Name) > ci.MaxEventMessage || len(e.Actor) > ci.MaxEventMessage {
			t.Errorf("an event has a name of %d bytes", len(e.Name))
		}
		return true
	})
	if err := New().Restore(saved(t, w.s)); err != nil {
		t.Error(err)
	}
}

// Everything that is encoded must decode, or no node could restart.
func TestBrokenTextIsReadable(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.must(&DrainAgent{ID: "a1", Note: "half a \xc3"})
	again := New()
	if err := again.Restore(saved(t, w.s)); err != nil || again.Hash() != w.s.Hash() {
		t.Errorf("a snapshot of it is another: %v", err)
	}
}
