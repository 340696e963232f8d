package events

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
)

func TestMain(m *testing.M) { needs.NoLeaks(m) }

// apply makes an entry of n events, which name what they belong to.
func apply(t *testing.T, s *state.Store, n int, name string) {
	t.Helper()
	var e state.Entry
	for i := range n {
		e.Commands = append(e.Commands, state.Command{Actor: ci.System, Op: &state.CreateTenant{
			Tenant: ci.Tenant{ID: ci.TenantID(fmt.Sprintf("%s-%d-%d", name, s.View().Index(), i))},
		}})
	}
	data, err := statetest.EncodeEntry(e)
	if err != nil {
		t.Fatal(err)
	}
	s.ApplyEntry(s.View().Index()+1, data)
}

// counted counts what is written.
type counted struct {
	*objectstoretest.Fake
	puts int
}

func (c *counted) Put(ctx context.Context, key string, r io.Reader, size int64, opt objectstore.PutOptions) (string, error) {
	c.puts++
	return c.Fake.Put(ctx, key, r, size, opt)
}

func started(t *testing.T) *state.Store {
	t.Helper()
	s := state.New()
	data, err := statetest.EncodeEntry(state.Entry{Commands: []state.Command{{Actor: ci.System, Op: &state.InitCluster{ID: "c1", Seed: []byte("s")}}}})
	if err != nil {
		t.Fatal(err)
	}
	s.ApplyEntry(1, data)
	return s
}

// follow reads from a cursor until there is no more.
func follow(t *testing.T, a *Archive, epoch uint64, at state.EventCursor) (names []string) {
	t.Helper()
	for {
		got, err := a.Behind(t.Context(), epoch, at)
		if ci.KindOf(err) == ci.NotFound && err != nil {
			return names
		}
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range got {
			if !at.Before(e.Cursor) {
				t.Fatalf("%s came behind %s", e.Cursor, at)
			}
			at = e.Cursor
			names = append(names, e.Object)
		}
	}
}

func TestKeptOnceAndInOrder(t *testing.T) {
	t.Parallel()
	s, bucket := started(t), &counted{Fake: objectstoretest.Memory()}
	k := Keeper{Archive: New(bucket, "c1/events"), Source: s, Log: slog.New(slog.DiscardHandler)}
	for range 35 {
		apply(t, s, 100, "a")
	}
	have, err := k.pass(t.Context(), s.View(), nil)
	if err != nil {
		t.Fatal(err)
	}
	if n := len(follow(t, k.Archive, 1, state.EventCursor{Index: 1})); n != 3000 {
		t.Errorf("%d events of the 3,000 in full pieces", n)
	}
	if n := len(follow(t, k.Archive, 1, state.EventCursor{Index: 12, N: 41})); n != 3000-1000-42 {
		t.Errorf("%d events from the middle of a piece", n)
	}
	// Another leader, who knows nothing of what is there, writes nothing again.
	puts := bucket.puts
	if _, err := k.pass(t.Context(), s.View(), nil); err != nil || bucket.puts != puts {
		t.Errorf("%d objects were written again: %v", bucket.puts-puts, err)
	}
	for range 10 {
		apply(t, s, 100, "b")
	}
	if _, err := k.pass(t.Context(), s.View(), have); err != nil || bucket.puts != puts+1 {
		t.Errorf("%d objects for a new piece: %v", bucket.puts-puts, err)
	}
}

type refusing struct{ *objectstoretest.Fake }

func (refusing) Put(context.Context, string, io.Reader, int64, objectstore.PutOptions) (string, error) {
	return "", io.ErrClosedPipe
}

func TestOnlyArchivedEventsAreDropped(t *testing.T) {
	t.Parallel()
	s, bucket := started(t), objectstoretest.Memory()
	direct := &statetest.Proposer{Store: s, Stamp: func(uint64) state.Stamp { return state.Stamp{} }}
	k := Keeper{Archive: New(refusing{bucket}, "c1/events"), Source: s, Log: slog.New(slog.DiscardHandler), MaxEvents: 1200, Proposer: direct}
	for range 35 {
		apply(t, s, 100, "a")
	}
	all := s.View().EventCount()
	if _, err := k.pass(t.Context(), s.View(), nil); err == nil || s.View().EventCount() != all {
		t.Fatalf("%d of %d events remain after a failed upload (%v)", s.View().EventCount(), all, err)
	}
	k.Archive = New(bucket, "c1/events")
	for range 2 {
		if _, err := k.pass(t.Context(), s.View(), nil); err != nil || s.View().EventCount() != 1500 {
			t.Fatalf("%d events remain, want 1500 (%v)", s.View().EventCount(), err)
		}
	}
	if n := len(follow(t, k.Archive, 1, s.View().EventsGone())); n != 1000 {
		t.Errorf("the archive has %d events after the last dropped one, want the third piece", n)
	}
	if n := len(follow(t, k.Archive, 1, state.EventCursor{Index: 1})); n != 3000 {
		t.Errorf("the archive has %d of the 3,000 events in full pieces", n)
	}
}

// After a restore the events are those of the snapshot and what came then; what it
// has undone stays in the bucket and is not told again.
func TestRestoreBeginsAnEpoch(t *testing.T) {
	t.Parallel()
	s, bucket := started(t), objectstoretest.Memory()
	k := Keeper{Archive: New(bucket, "c1/events"), Source: s, Log: slog.New(slog.DiscardHandler)}
	for range 25 {
		apply(t, s, 100, "a")
	}
	var snapshot bytes.Buffer
	if err := s.Snapshot().Persist(&snapshot); err != nil {
		t.Fatal(err)
	}
	for range 20 {
		apply(t, s, 100, "undone")
	}
	have, err := k.pass(t.Context(), s.View(), nil)
	if err != nil {
		t.Fatal(err)
	}
	next, _, err := s.View().Rebase(&snapshot, ci.System, state.Stamp{})
	if err != nil {
		t.Fatal(err)
	}
	snapshot.Reset()
	if err := next.Persist(&snapshot); err != nil {
		t.Fatal(err)
	}
	if err := s.Restore(&snapshot); err != nil {
		t.Fatal(err)
	}
	for range 20 {
		apply(t, s, 100, "b")
	}
	if _, err := k.pass(t.Context(), s.View(), have); err != nil {
		t.Fatal(err)
	}
	// Its oldest piece lies in the epoch before alone, as after years.
	if err := bucket.Delete(t.Context(), bucket.Keys()[4]); err != nil {
		t.Fatal(err)
	}
	names := follow(t, k.Archive, 2, state.EventCursor{Index: 1})
	if len(names) < 4000 || strings.Contains(strings.Join(names, " "), "undone") {
		t.Errorf("%d events, from %s to %s", len(names), names[0], names[len(names)-1])
	}
}
