package disk

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
)

// machine is a disk of 100 GiB and an owner whose things are all that is on it.
type machine struct {
	mu    sync.Mutex
	items []Item
	base  int64 // bytes of others
	bad   string
	busy  string

	slow   time.Duration // what a look at all items takes
	looked int
}

func (m *machine) Items(context.Context) ([]Item, error) {
	time.Sleep(m.slow)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.looked++
	if m.bad != "" {
		return slices.Clone(m.items), errors.New(m.bad)
	}
	return slices.Clone(m.items), nil
}

func (m *machine) Evict(_ context.Context, i Item) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if i.Name == m.busy {
		return ErrInUse
	}
	m.items = slices.DeleteFunc(m.items, func(o Item) bool { return o.ID == i.ID })
	return nil
}

func (m *machine) measure([]Place) ([]Usage, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	used := m.base
	for _, i := range m.items {
		used += i.Bytes
	}
	return []Usage{{Path: "/data", Places: []string{"agent"}, Used: used, Free: max(0, 100*gib-used)}}, nil
}

func (m *machine) left() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return list(m.items)
}

func (m *machine) set(base int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.base = base
}

func keeper(t *testing.T, m *machine, changed func()) *Keeper {
	t.Helper()
	k, err := New(Config{
		Dir: t.TempDir(), Places: []Place{{"agent", "/data"}}, Owners: []Owner{m}, Measure: m.measure, Changed: changed,
		Log: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	k.reserve.release()
	k.reserve = &reserve{path: k.reserve.path, size: 1 << 20}
	return k
}

// Room is made as soon as the disk is over its mark; refusing begins and ends
// by itself, and is told each time.
func TestKeeperMakesRoom(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		old := time.Now().Add(-5 * time.Hour)
		m := &machine{base: 50 * gib, items: []Item{
			{Kind: Cache, Name: "a", ID: "a", Place: "agent", Bytes: 10 * gib, Used: old},
			{Kind: Cache, Name: "b", ID: "b", Place: "agent", Bytes: 10 * gib, Used: old.Add(time.Hour)},
			{Kind: Cache, Name: "c", ID: "c", Place: "agent", Bytes: 1 * gib, Used: old, InUse: true},
		}}
		told := make(chan struct{}, 10)
		k := keeper(t, m, func() { told <- struct{}{} })
		tasks := lifecycle.NewTasks(t.Context())
		tasks.Go("keeper", func(ctx context.Context) { _ = k.Run(ctx) })
		time.Sleep(5 * time.Second) // of the bubble
		if got := m.left(); got != "a b c" || k.Refuses() != "" {
			t.Errorf("with room enough: left %q, refuses %q", got, k.Refuses())
		}
		m.set(55 * gib) // 76 %
		time.Sleep(5 * time.Second)
		if got := m.left(); got != "b c" {
			t.Errorf("over the start mark: left %q", got)
		}
		m.set(96 * gib)         // more than all that can go
		time.Sleep(time.Minute) // the words are put anew now and then only
		if got := m.left(); got != "c" || !strings.Contains(k.Refuses(), "97 % full (limit 90 %)") {
			t.Errorf("over the limit: left %q, refuses %q", got, k.Refuses())
		}
		m.set(10 * gib)
		time.Sleep(5 * time.Second)
		if k.Refuses() != "" || len(told) != 3 {
			t.Errorf("with room again: refuses %q, told %d times", k.Refuses(), len(told))
		}
		if err := tasks.Stop(); err != nil {
			t.Error(err)
		}
	})
}

// Looking through what takes room may take minutes: where it brings nothing, it is rested.
func TestKeeperRests(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := &machine{base: 80 * gib, slow: time.Minute}
		k := keeper(t, m, nil)
		tasks := lifecycle.NewTasks(t.Context())
		tasks.Go("keeper", func(ctx context.Context) { _ = k.Run(ctx) })
		for range 3600 {
			time.Sleep(time.Second) // of the bubble
			k.Ended()
		}
		if err := tasks.Stop(); err != nil {
			t.Error(err)
		}
		if m.looked < 5 || m.looked > 7 {
			t.Errorf("looked %d times a minute in an hour", m.looked)
		}
	})
}

// What was used lately goes at once when the disk gets that full, however long nothing else
// could go.
func TestKeeperWakesForMore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := &machine{base: 70 * gib, slow: time.Minute, items: []Item{{Kind: Cache, Name: "a", ID: "a", Place: "agent", Bytes: 10 * gib, Used: time.Now()}}}
		k := keeper(t, m, nil)
		tasks := lifecycle.NewTasks(t.Context())
		tasks.Go("keeper", func(ctx context.Context) { _ = k.Run(ctx) })
		time.Sleep(2 * time.Minute) // of the bubble: it has looked, and rests
		if got := m.left(); got != "a" {
			t.Errorf("at 80 %%: left %q", got)
		}
		m.set(78 * gib)
		time.Sleep(2 * time.Minute)
		if got := m.left(); got != "" {
			t.Errorf("at 88 %%: left %q", got)
		}
		if err := tasks.Stop(); err != nil {
			t.Error(err)
		}
	})
}

// What cannot go, since it came into use or for whatever reason, does not keep
// the next in line from going, and is told.
func TestCollect(t *testing.T) {
	t.Parallel()
	old := time.Now().Add(-5 * time.Hour)
	m := &machine{busy: "a", bad: "the engine is away", items: []Item{
		{Kind: Cache, Name: "a", ID: "a", Place: "agent", Bytes: 50 * gib, Used: old},
		{Kind: Mirror, Name: "b", ID: "b", Place: "agent", Bytes: 30 * gib, Used: old.Add(time.Hour)},
	}}
	k := keeper(t, m, nil)
	dry, report, err := k.Collect(t.Context(), Request{DryRun: true})
	if err != nil || len(dry) != 1 || dry[0].Name != "a" || m.left() != "a b" {
		t.Errorf("dry run: %v, %v, left %q", dry, err, m.left())
	}
	if len(report.Problems) != 1 || report.FileSystems[0].Used != 80 {
		t.Errorf("report %+v", report)
	}
	if gone, err := k.round(t.Context()); err != nil || len(gone) != 2 || gone[0].Problem != ErrInUse.Error() || gone[1].Problem != "" || m.left() != "a" {
		t.Errorf("round: %v, %v, left %q", gone, err, m.left())
	}
	if gone, _, err := k.Collect(t.Context(), Request{Kinds: []string{"mirror"}}); err != nil || len(gone) != 0 {
		t.Errorf("mirrors: %v, %v", gone, err)
	}
	if _, _, err := k.Collect(t.Context(), Request{Kinds: []string{"dust"}}); err == nil || !strings.Contains(err.Error(), "leftover, dangling") {
		t.Errorf("unknown kind: %v", err)
	}
	m.busy = ""
	if gone, _, err := k.Collect(t.Context(), Request{All: true}); err != nil || len(gone) != 1 || m.left() != "" {
		t.Errorf("all: %v, %v, left %q", gone, err, m.left())
	}
}

// The reserve goes when the disk is full, and the disk counts as full until it
// is back.
func TestReserve(t *testing.T) {
	t.Parallel()
	m := &machine{}
	k := keeper(t, m, nil)
	k.look()
	info, err := os.Stat(filepath.Join(k.cfg.Dir, "reserve"))
	if err != nil || info.Size() != 1<<20 || k.Full() != "" {
		t.Fatalf("reserve %v, %v, full %q", info, err, k.Full())
	}
	m.set(100 * gib)
	k.look()
	if _, err := os.Stat(filepath.Join(k.cfg.Dir, "reserve")); !os.IsNotExist(err) {
		t.Errorf("the reserve is still there: %v", err)
	}
	m.set(99 * gib)
	if full := k.Full(); !strings.Contains(full, "the disk of /data was full") || k.Relieve() {
		t.Errorf("full: %q", full)
	}
	m.set(10 * gib)
	k.look()
	if _, err := os.Stat(filepath.Join(k.cfg.Dir, "reserve")); err != nil || k.Full() != "" {
		t.Errorf("no reserve: %v, full %q", err, k.Full())
	}
	if !k.Relieve() {
		t.Error("there was nothing to give up")
	}
}

// A disk that was nearly full is known for it when it has room again.
func TestFilled(t *testing.T) {
	t.Parallel()
	m := &machine{}
	k := keeper(t, m, nil)
	began := time.Now()
	m.set(99 * gib)
	k.look()
	ended := time.Now()
	m.set(10 * gib)
	k.look()
	if full := k.Filled(began); !strings.Contains(full, "the disk of /data was nearly full") || k.Full() != "" {
		t.Errorf("filled %q, full %q", full, k.Full())
	}
	if full := k.Filled(ended); full != "" {
		t.Errorf("a step that came later: %q", full)
	}
}

// A large disk over the mark for refusing, with plenty of room, is not full for an agent
// that has just started.
func TestFullWithoutReserve(t *testing.T) {
	t.Parallel()
	m := &machine{}
	m.set(95 * gib)
	k := keeper(t, m, nil)
	if full := k.Full(); full != "" {
		t.Errorf("before the first look: %s", full)
	}
	k.look()
	if held, _ := k.reserve.state(); !held || k.Full() != "" {
		t.Errorf("reserve held: %v; full %q", held, k.Full())
	}
}

func TestFullNamesInodes(t *testing.T) {
	t.Parallel()
	k := keeper(t, &machine{}, nil)
	k.cfg.Measure = func([]Place) ([]Usage, error) {
		return []Usage{{Path: "/data", Used: gib, Free: 99 * gib, Inodes: 100}}, nil
	}
	if full := k.Full(); !strings.HasPrefix(full, "the disk of /data had no free inodes") {
		t.Errorf("got %q", full)
	}
}

func TestMeasure(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	disks, err := Measure([]Place{{"agent", dir}, {"docker", filepath.Dir(dir)}})
	if err != nil || len(disks) != 1 || len(disks[0].Places) != 2 || disks[0].Used <= 0 || disks[0].percent() <= 0 || disks[0].percent() >= 100 {
		t.Errorf("%+v, %v", disks, err)
	}
	if disks, err := Measure([]Place{{"agent", dir}, {"docker", filepath.Join(dir, "moved")}}); err != nil || len(disks) != 1 {
		t.Errorf("with an engine whose data was moved: %+v, %v", disks, err)
	}
	if _, err := Measure([]Place{{"agent", filepath.Join(dir, "none")}}); err == nil {
		t.Error("a folder that is not there was measured")
	}
}
