package coordinator

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
)

var errEnough = errors.New("enough")

// watcher is a client that records the events it receives.
type watcher struct {
	client *slipway.Client
	home   int // the member that it began with

	mu      sync.Mutex
	cursors []string
	runs    map[string]time.Time // when each run.queued came
	err     error
}

// watch records the events after from, until last returns true.
func (w *watcher) watch(ctx context.Context, from string, last func(*slipway.Event) bool, onStart func()) {
	once := sync.OnceFunc(onStart)
	defer once()
	err := w.client.Events(ctx, slipway.EventsOptions{From: from, At: func(string) error { once(); return nil }}, func(e *slipway.Event) error {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.cursors = append(w.cursors, e.GetCursor())
		if e.GetKind() == "run.queued" {
			w.runs[e.GetRun()] = time.Now()
		}
		if last(e) {
			return errEnough
		}
		return nil
	})
	if !errors.Is(err, errEnough) {
		w.mu.Lock()
		w.err = err
		w.mu.Unlock()
	}
}

// clientAt returns a cluster client that tries the given member first.
func (f *testCluster) clientAt(first int) *slipway.Client {
	f.t.Helper()
	var urls []string
	for i := range f.members {
		urls = append(urls, "http://"+f.members[(first+i)%len(f.members)].currentInfo().Listen)
	}
	c, err := slipway.New(slipway.Config{Servers: urls, Token: f.token, OnlyServers: true, Patience: testTimeout})
	if err != nil {
		f.t.Fatal(err)
	}
	return c
}

func memory() uint64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc + m.StackInuse
}

// No watcher misses an event or receives one twice.
//
//test:norace // the next test is its small form
func TestThousandWatchersThroughTheLossOfTheLeader(t *testing.T) {
	testkit.Integration(t)
	watchThroughLeaderLoss(t, 1000)
}

func TestWatchersThroughTheLossOfTheLeader(t *testing.T) {
	testkit.Integration(t)
	watchThroughLeaderLoss(t, 30)
}

func watchThroughLeaderLoss(t *testing.T, watchers uint64) {
	// Raft's goroutines wait in the same run queue as all the clients.
	f := newTestCluster(t, func(c *Config) { c.Profile = c.Profile.Times(3) })
	from := f.leader().wired().store.View().EventsEnd().String()
	submitter := f.clientAt(0)
	defer submitter.Close()
	submit := func(key string) string {
		t.Helper()
		res, err := submitter.Submit(t.Context(), &slipway.SubmitRequest{WorkflowYaml: idleWorkflow, IdempotencyKey: key})
		if err != nil {
			t.Fatalf("submit %s: %v", key, err)
		}
		return res.GetRun().GetId()
	}
	ctx, cancel := context.WithTimeout(t.Context(), 4*testTimeout)
	defer cancel()
	before := memory()
	tasks := lifecycle.NewTasks(ctx)
	defer func() { _ = tasks.Stop() }()
	var ready sync.WaitGroup
	all := make([]*watcher, watchers)
	for i := range all {
		w := &watcher{client: f.clientAt(i), home: i % 3, runs: map[string]time.Time{}}
		all[i] = w
		ready.Add(1)
		tasks.Go("watcher", func(ctx context.Context) {
			defer w.client.Close()
			w.watch(ctx, from, func(e *slipway.Event) bool { return e.GetKind() == "tenant.created" && e.GetObject() == "last" }, ready.Done)
		})
	}
	ready.Wait()
	t.Logf("%d watchers and the members' part of them take %d KiB each", watchers, (memory()-before)/watchers>>10)
	for i := range 20 {
		submit(fmt.Sprint("before", i))
	}
	lost := f.leader()
	home := slices.Index(f.members, lost)
	at := time.Now()
	lost.kill()
	marker := submit("after")
	for i := range 20 {
		submit(fmt.Sprint("later", i))
	}
	leader := f.leader().wired()
	if _, err := leader.node.Propose(ctx, state.Command{Actor: ci.System, Op: &state.CreateTenant{Tenant: ci.Tenant{ID: "last"}}}); err != nil {
		t.Fatal(err)
	}
	if err := tasks.Wait(); err != nil {
		t.Fatal(err)
	}
	compareReceived(t, leader.store.View(), from, all)
	var back, there []time.Duration
	for _, w := range all {
		d := w.runs[marker].Sub(at)
		if w.home == home {
			back = append(back, d)
		} else {
			there = append(there, d)
		}
	}
	t.Logf("the first run after the loss of the leader was heard by its %d watchers after p50 %s, p95 %s; by the other %d after p50 %s, p95 %s",
		len(back), quantile(back, 0.5), quantile(back, 0.95), len(there), quantile(there, 0.5), quantile(there, 0.95))
	if d := quantile(back, 0.95); d > 30*time.Second {
		t.Errorf("95 of 100 were back after %s", d)
	}
}

// compareReceived checks each watcher's events against the state.
func compareReceived(t *testing.T, v *state.View, from string, all []*watcher) {
	t.Helper()
	cursor, err := state.ParseEventCursor(from)
	if err != nil {
		t.Fatal(err)
	}
	var want []string
	v.Events(cursor, func(c state.EventCursor, _ time.Time, e *ci.Event) bool {
		want = append(want, c.String())
		return e.Kind != ci.EventTenantCreated || e.Object != "last"
	})
	bad := 0
	for i, w := range all {
		if w.err != nil || !slices.Equal(w.cursors, want) {
			if bad++; bad <= 5 {
				t.Errorf("watcher %d heard %d events, there were %d: %v", i, len(w.cursors), len(want), w.err)
			}
		}
	}
	t.Logf("%d of %d watchers heard all of %d events once and in order", len(all)-bad, len(all), len(want))
}

func quantile(d []time.Duration, q float64) time.Duration {
	slices.Sort(d)
	return d[min(len(d)-1, int(q*float64(len(d))))].Round(time.Millisecond)
}
