package state

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// eventLines renders the events after a cursor, a line each.
func eventLines(v *View, after EventCursor) []string {
	var out []string
	v.Events(after, func(c EventCursor, _ time.Time, e *ci.Event) bool {
		line := c.String() + " " + string(e.Kind)
		for _, f := range []string{string(e.Tenant), string(e.Run), e.Step, string(e.Attempt), string(e.Agent), e.Object, e.Name, e.State, string(e.Reason), e.Message, e.Actor} {
			if f != "" {
				line += " " + f
			}
		}
		if e.Round > 0 {
			line += fmt.Sprintf(" @%d", e.Round)
		}
		out = append(out, line)
		return true
	})
	return out
}

func applyGolden(t *testing.T, s *Store, i int, line string) {
	t.Helper()
	data, err := hex.DecodeString(line)
	if err != nil {
		t.Fatal(err)
	}
	s.ApplyEntry(uint64(i+1), data)
}

const goldenEvents = "testdata/events.golden"

// TestGoldenEvents pins the events of the golden log, because clients rely on their kinds and cursors. Like that log,
// the file only grows.
func TestGoldenEvents(t *testing.T) {
	t.Parallel()
	s := New()
	for i, line := range goldenLines(t) {
		applyGolden(t, s, i, line)
	}
	got := strings.Join(eventLines(s.View(), EventCursor{}), "\n") + "\n"
	if os.Getenv("SLIPWAY_GOLDEN") == "1" {
		if err := os.WriteFile(goldenEvents, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(goldenEvents)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(want), got); diff != "" {
		t.Errorf("the events are others; lines that are only new come into the file with SLIPWAY_GOLDEN=1:\n%s", diff)
	}
	if strings.Contains(got, "hash") {
		t.Error("the hash of a token is in an event")
	}
}

// TestEventsAreTheSameOnEveryMember applies the golden log to two stores, of
// which one is replaced by its own snapshot in the middle.
//
//test:norace // slow, and without goroutines
func TestEventsAreTheSameOnEveryMember(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	lines := goldenLines(t)
	for middle := range lines {
		a, b := New(), New()
		var cursor EventCursor
		for i, line := range lines {
			applyGolden(t, a, i, line)
			applyGolden(t, b, i, line)
			if i != middle {
				continue
			}
			cursor = b.View().EventsEnd()
			var snap bytes.Buffer
			if err := b.Snapshot().Persist(&snap); err != nil {
				t.Fatal(err)
			}
			b = New()
			if err := b.Restore(&snap); err != nil {
				t.Fatal(err)
			}
			if got := b.View().EventsEnd(); got != cursor {
				t.Fatalf("the end was %s and is %s", cursor, got)
			}
		}
		if diff := cmp.Diff(eventLines(a.View(), EventCursor{}), eventLines(b.View(), EventCursor{})); diff != "" {
			t.Fatalf("restored at %d: %s", middle, diff)
		}
		// A reader that resumes on the other member sees no gaps or duplicates.
		all := eventLines(a.View(), EventCursor{})
		rest := eventLines(b.View(), cursor)
		if len(rest) > len(all) || !slices.Equal(all[len(all)-len(rest):], rest) || len(rest) > 0 && strings.HasPrefix(rest[0], cursor.String()+" ") {
			t.Fatalf("restored at %d: behind %s are %q", middle, cursor, rest)
		}
		if a.Hash() != b.Hash() {
			t.Fatalf("restored at %d: the hashes differ", middle)
		}
	}
}

// TestEventsOfOldSnapshots loads a snapshot without events. Events then start after its index.
func TestEventsOfOldSnapshots(t *testing.T) {
	t.Parallel()
	old, err := os.ReadFile("testdata/before-events.snapshot")
	if err != nil {
		t.Fatal(err)
	}
	s := New()
	if err := s.Restore(bytes.NewReader(old)); err != nil {
		t.Fatal(err)
	}
	v := s.View()
	at := v.Index()
	if v.Run("01run") == nil || v.EventCount() != 0 || v.EventsGone() != endOf(at) || v.EventsEnd() != endOf(at) {
		t.Fatalf("%d events, gone %s, end %s", v.EventCount(), v.EventsGone(), v.EventsEnd())
	}
	s.Apply(at+1, Entry{Commands: []Command{{Actor: ci.System, Op: &CreateTenant{Tenant: ci.Tenant{ID: "new"}}}}})
	if got := eventLines(s.View(), v.EventsEnd()); len(got) != 1 || got[0] != fmt.Sprintf("%d.0 tenant.created new new", at+1) {
		t.Errorf("got %q", got)
	}
}

// TestEventsOfARun covers the lifecycle of a small run, with a second round.
func TestEventsOfARun(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	from := w.s.View().EventsEnd()
	w.create("r1", def("a"), def("b", "a"))
	w.fail("r1", "a")
	w.end("r1", "b", ci.StepNotRun, ci.ReasonDependencyFailed)
	w.must(&SetRun{Run: "r1", State: ci.RunFailed, Reason: ci.ReasonExitCode})
	w.must(&RetryRun{Run: "r1", Mode: RetryFailed})
	var got []string
	w.s.View().Events(from, func(_ EventCursor, _ time.Time, e *ci.Event) bool {
		got = append(got, fmt.Sprintf("%s %s %s@%d", e.Kind, e.Step, e.State, e.Round))
		return true
	})
	want := []string{
		"run.queued  queued@1",
		"attempt.queued a queued@1", "step.queued a queued@1",
		"run.running  running@1", "attempt.assigned a assigned@1", "step.assigned a assigned@1",
		"attempt.accepted a accepted@1",
		"attempt.preparing a preparing@1", "step.preparing a preparing@1",
		"attempt.running a running@1", "step.running a running@1",
		"attempt.reporting a reporting@1", "step.reporting a reporting@1",
		"attempt.finished a failed@1",
		"step.finished a failed@1", "step.finished b not_run@1",
		"run.finished  failed@1",
		"run.running  running@2", "step.pending a pending@2", "step.pending b pending@2",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func TestEventsAreOfWhatChanged(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	count := w.s.View().EventCount()
	none := func(op Op) {
		t.Helper()
		w.must(op)
		if got := w.s.View().EventCount(); got != count {
			t.Errorf("%s made %q", op.Name(), eventLines(w.s.View(), EventCursor{})[count:])
		}
	}
	none(&Tick{})
	none(&CreateTenant{Tenant: ci.Tenant{ID: "default"}})
	none(&CheckpointAgents{Seen: []AgentSeen{{ID: "a1", Wall: w.stamp().Wall}}})
	none(&AgentHeard{ID: "a1"})
	none(&ResumeAgent{ID: "a1"})
	w.must(&DrainAgent{ID: "a1", Note: strings.Repeat("é", ci.MaxEventMessage)})
	lines := eventLines(w.s.View(), EventCursor{})
	last := lines[len(lines)-1]
	if !strings.Contains(last, "agent.draining a1") || len(last) > ci.MaxEventMessage+100 || !strings.HasSuffix(last, "user:ann") {
		t.Errorf("got %q", last)
	}
}

// A quarantined entry emits no events, and the next entry emits its own.
func TestEventsOfAQuarantinedEntry(t *testing.T) {
	t.Parallel()
	s := New()
	op := func(o Op) Command { return Command{Actor: ci.System, Op: o} }
	s.Apply(1, Entry{Commands: []Command{op(&CreateTenant{Tenant: ci.Tenant{ID: "a"}}), op(panics{})}})
	s.Apply(2, Entry{Commands: []Command{op(&CreateTenant{Tenant: ci.Tenant{ID: "b"}})}})
	if got := eventLines(s.View(), EventCursor{}); len(got) != 1 || !strings.HasPrefix(got[0], "2.0 ") {
		t.Errorf("got %q", got)
	}
}

type panics struct{}

func (panics) Name() string    { return "panics" }
func (panics) apply(*tx) error { panic("a bug") }

// TestEventsAreBounded fills the log twice over, and reports what one event costs.
//
//test:norace // a long simulation without goroutines
func TestEventsAreBounded(t *testing.T) {
	testkit.Integration(t)
	s := New()
	const perEntry = 1000
	index := uint64(0)
	fill := func(events int) {
		for n := 0; n < events; n += perEntry {
			index++
			var e Entry
			for i := range perEntry {
				e.Commands = append(e.Commands, Command{Actor: ci.System, Op: &CreateToken{Token: ci.Token{
					ID: ci.TokenID(fmt.Sprintf("t%d-%d", index, i)), Hash: fmt.Sprintf("h%d-%d", index, i), User: "u",
				}}})
			}
			s.Apply(index, e)
		}
	}
	fill(2*maxEvents + perEntry)
	v := s.View()
	if v.EventCount() != maxEvents || v.EventsGone() != (EventCursor{Index: maxEvents/perEntry + 1, N: perEntry - 1}) {
		t.Errorf("%d events are kept, gone %s", v.EventCount(), v.EventsGone())
	}
	if got := eventLines(v, EventCursor{}); len(got) != maxEvents || !strings.HasPrefix(got[0], fmt.Sprintf("%d.0 ", maxEvents/perEntry+2)) {
		t.Errorf("%d events are listed", len(got))
	}
	var snap bytes.Buffer
	if err := s.Snapshot().Persist(&snap); err != nil {
		t.Fatal(err)
	}
	again := New()
	if err := again.Restore(&snap); err != nil {
		t.Fatal(err)
	}
	if got := again.View(); got.EventCount() != maxEvents || got.EventsGone() != v.EventsGone() {
		t.Errorf("restored: %d events, gone %s", got.EventCount(), got.EventsGone())
	}
}

func TestParseEventCursor(t *testing.T) {
	t.Parallel()
	for _, good := range []EventCursor{{}, {Index: 7, N: 0}, {Index: 1 << 40, N: 12}, endOf(9)} {
		if got, err := ParseEventCursor(good.String()); err != nil || got != good {
			t.Errorf("%v: got %v, %v", good, got, err)
		}
	}
	for _, bad := range []string{"", "7", "7.", ".1", "-1.0", "7.-1", "7.1.2", "x.y", "7.99999999999"} {
		if got, err := ParseEventCursor(bad); err == nil {
			t.Errorf("%q gives %v", bad, got)
		}
	}
}
