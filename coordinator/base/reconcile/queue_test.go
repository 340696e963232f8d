package reconcile

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/metric"
	"github.com/slipway-ci/slipway/shared/ci"
)

var errOutage = ci.Errorf(ci.Unavailable, "an outage")

// script is a reconcile function that also receives the number of the key's call, from 1.
type script func(ctx context.Context, key string, call int) (Result, error)

// bed is a running queue on a fake clock.
type bed struct {
	*testing.T
	*Queue[string]
	tasks   *lifecycle.Tasks
	metrics *metric.Set
	logged  bytes.Buffer
	began   time.Time

	mu     sync.Mutex
	starts map[string][]time.Duration
	order  []string
}

// run runs a test with a queue whose backoff grows from 1 s to 8 s.
func run(t *testing.T, cfg Config[string], do script, test func(*bed)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		b := &bed{T: t, metrics: metric.New(), began: time.Now(), starts: map[string][]time.Duration{}}
		cfg.Name, cfg.Warning, cfg.MinBackoff, cfg.MaxBackoff = "test", "cannot work", time.Second, 8*time.Second
		cfg.Reconcile = func(ctx context.Context, key string) (Result, error) { return do(ctx, key, b.begin(key)) }
		b.Queue = New(cfg)
		monitor := NewMonitor(b.metrics, slog.New(slog.NewTextHandler(&b.logged, nil)))
		b.tasks = lifecycle.NewTasks(t.Context())
		b.tasks.Go("loop", func(ctx context.Context) { _ = b.Queue.Run(ctx, monitor) })
		defer b.endTerm()
		test(b)
	})
}

func (b *bed) begin(key string) (call int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.starts[key], b.order = append(b.starts[key], time.Since(b.began)), append(b.order, key)
	return len(b.starts[key])
}

func (b *bed) endTerm() {
	if err := b.tasks.Stop(); err != nil {
		b.Error(err)
	}
}

func (b *bed) pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// wantStarts checks the times at which a key's reconciles began.
func (b *bed) wantStarts(key, want string) {
	b.Helper()
	synctest.Wait()
	if got := fmt.Sprint(b.starts[key]); got != want {
		b.Errorf("%s ran at %s, want %s", key, got, want)
	}
}

// wantPauses checks the seconds between a key's reconciles, within the jitter.
func (b *bed) wantPauses(key string, want ...float64) {
	b.Helper()
	starts := b.starts[key]
	if len(starts) != len(want)+1 {
		b.Fatalf("%s ran at %v, want pauses of %v s", key, starts, want)
	}
	for i, seconds := range want {
		if ratio := (starts[i+1] - starts[i]).Seconds() / seconds; ratio < 0.99-jitter || ratio > 1.01+jitter {
			b.Errorf("%s ran at %v, want pauses of %v s", key, starts, want)
		}
	}
}

func (b *bed) scrape() string {
	w := httptest.NewRecorder()
	b.metrics.Handler().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	return w.Body.String()
}

func (b *bed) wantIn(text string, parts ...string) {
	b.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			b.Errorf("%q is missing from:\n%s", part, text)
		}
	}
}

func takesASecond(context.Context, string, int) (Result, error) {
	time.Sleep(time.Second)
	return Done, nil
}

func alwaysFails(context.Context, string, int) (Result, error) { return Done, errOutage }

func TestKeyAddedWhileRunningRunsOnceMore(t *testing.T) {
	run(t, Config[string]{Workers: 4}, takesASecond, func(b *bed) {
		b.Add("a")
		for range 3 {
			b.pass(time.Millisecond)
			b.Add("a")
		}
		b.pass(time.Hour)
		b.wantStarts("a", "[0s 1s]")
		if len(b.items) > 0 {
			b.Errorf("the queue remembers %d idle keys", len(b.items))
		}
	})
}

func TestKeysWaitForAWorkerInOrder(t *testing.T) {
	run(t, Config[string]{Workers: 2}, takesASecond, func(b *bed) {
		for _, key := range []string{"a", "b", "c", "d", "e", "c", "e"} {
			b.Add(key)
		}
		b.pass(time.Hour)
		for key, want := range map[string]string{"a": "[0s]", "b": "[0s]", "c": "[1s]", "d": "[1s]", "e": "[2s]"} {
			b.wantStarts(key, want)
		}
	})
}

func TestBusyKeyDoesNotStarveOthers(t *testing.T) {
	run(t, Config[string]{}, func(_ context.Context, key string, call int) (Result, error) {
		time.Sleep(time.Second)
		if key == "busy" && call < 3 {
			return After(0), nil
		}
		return Done, nil
	}, func(b *bed) {
		b.Add("busy")
		b.Add("other")
		b.pass(time.Hour)
		if want := []string{"busy", "other", "busy", "busy"}; !slices.Equal(b.order, want) {
			b.Errorf("the order is %v, want %v", b.order, want)
		}
	})
}

func TestStuckKeyDelaysNoOther(t *testing.T) {
	run(t, Config[string]{Workers: 2}, func(ctx context.Context, key string, _ int) (Result, error) {
		if key == "stuck" {
			<-ctx.Done()
		}
		return Done, nil
	}, func(b *bed) {
		for range 2 {
			b.Add("stuck")
			b.Add("other")
			b.pass(time.Second)
		}
		b.wantStarts("other", "[0s 1s]")
	})
}

// A change must not wait for a delay, and an earlier delay must neither fire nor replace a later one.
func TestLatestResultReplacesTheDelay(t *testing.T) {
	for name, c := range map[string]struct {
		second Result
		want   string
	}{
		"shorter": {After(time.Second), "[0s 2s 3s]"},
		"longer":  {After(time.Minute), "[0s 2s 1m2s]"},
		"none":    {Done, "[0s 2s]"},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, Config[string]{}, func(_ context.Context, _ string, call int) (Result, error) {
				return []Result{After(10 * time.Second), c.second, Done}[call-1], nil
			}, func(b *bed) {
				b.Add("a")
				b.pass(2 * time.Second)
				b.Add("a")
				b.pass(time.Hour)
				b.wantStarts("a", c.want)
			})
		})
	}
}

// A success resets the backoff, also one that asks to run again.
func TestBackoffGrowsToItsLimitAndResets(t *testing.T) {
	run(t, Config[string]{}, func(_ context.Context, _ string, call int) (Result, error) {
		switch call {
		case 7:
			return After(time.Minute), nil
		case 10:
			return Done, nil
		}
		return Done, errOutage
	}, func(b *bed) {
		b.Add("a")
		b.pass(time.Hour)
		b.wantPauses("a", 1, 2, 4, 8, 8, 8, 60, 1, 2)
	})
}

func TestFailingKeyIsNeverDropped(t *testing.T) {
	run(t, Config[string]{}, alwaysFails, func(b *bed) {
		b.Add("a")
		b.pass(time.Hour)
		if n := len(b.starts["a"]); n < 3600/10 || n > 3600/6 {
			b.Errorf("%d attempts in an hour, want one about every 8 s", n)
		}
	})
}

func TestRetriesOfKeysSpreadOut(t *testing.T) {
	run(t, Config[string]{}, alwaysFails, func(b *bed) {
		for i := range 50 {
			b.Add(fmt.Sprint(i))
		}
		b.pass(2 * time.Second)
		times := map[time.Duration]bool{}
		for _, starts := range b.starts {
			times[starts[1]] = true
		}
		if len(times) < 25 {
			b.Errorf("50 keys were retried at only %d different times", len(times))
		}
	})
}

// A reconcile that stores its failure is added again by its own change.
func TestAddNeitherShortensNorExtendsABackoff(t *testing.T) {
	var queue *Queue[string]
	run(t, Config[string]{}, func(_ context.Context, key string, call int) (Result, error) {
		if call == 4 {
			return Done, nil
		}
		queue.Add(key)
		return Done, errOutage
	}, func(b *bed) {
		queue = b.Queue
		for range 50 {
			b.Add("a")
			b.pass(100 * time.Millisecond)
		}
		b.pass(time.Hour)
		b.wantPauses("a", 1, 2, 4)
	})
}

func TestAddNowEndsABackoff(t *testing.T) {
	run(t, Config[string]{}, func(context.Context, string, int) (Result, error) {
		time.Sleep(100 * time.Millisecond)
		return Done, errOutage
	}, func(b *bed) {
		b.Add("a")
		b.pass(200 * time.Millisecond)
		b.AddNow("a") // during the backoff
		b.pass(50 * time.Millisecond)
		b.AddNow("a") // while it runs
		b.pass(3 * time.Second)
		b.wantStarts("a", "[0s 200ms 300ms]")
	})
}

func TestErrorKeepsAnEarlierDelay(t *testing.T) {
	run(t, Config[string]{}, func(_ context.Context, _ string, call int) (Result, error) {
		return []Result{After(100 * time.Millisecond), After(time.Hour), Done}[call-1], []error{errOutage, errOutage, nil}[call-1]
	}, func(b *bed) {
		b.Add("a")
		b.pass(time.Minute)
		b.wantPauses("a", 0.1, 2)
	})
}

func TestPanicIsLoggedAndRetried(t *testing.T) {
	run(t, Config[string]{}, func(_ context.Context, key string, call int) (Result, error) {
		switch {
		case key == "exits" && call == 1:
			runtime.Goexit()
		case key == "panics" && call < 3:
			panic("a bug")
		}
		return Done, nil
	}, func(b *bed) {
		b.Add("panics")
		b.Add("exits")
		b.Add("healthy")
		b.pass(time.Hour)
		b.wantPauses("panics", 1, 2)
		b.wantPauses("exits", 1)
		b.wantStarts("healthy", "[0s]")
		b.wantIn(b.logged.String(), "level=ERROR", `loop=test key=panics panic="a bug"`, "TestPanicIsLoggedAndRetried", "runtime.Goexit")
		b.wantIn(b.scrape(), `slipway_reconcile_panics_total{loop="test"} 2`, `slipway_reconciles_total{loop="test",result="panic"} 2`)
	})
}

func TestEndOfTermAwaitsRunningKeysAndDropsTheRest(t *testing.T) {
	var cleanedUp atomic.Bool
	run(t, Config[string]{}, func(ctx context.Context, key string, _ int) (Result, error) {
		if key == "delayed" {
			return After(time.Second), nil
		}
		<-ctx.Done()
		time.Sleep(time.Minute)
		cleanedUp.Store(true)
		return Done, ctx.Err()
	}, func(b *bed) {
		b.Add("delayed")
		b.Add("running")
		b.Add("waiting")
		b.pass(0)
		b.endTerm()
		b.AddNow("late")
		b.pass(time.Hour)
		if !slices.Equal(b.order, []string{"delayed", "running"}) || !cleanedUp.Load() || b.logged.Len() > 0 {
			b.Errorf("ran %v, cleaned up: %v, logged %q", b.order, cleanedUp.Load(), &b.logged)
		}
		if strings.Contains(b.scrape(), "slipway_reconcile_queue_depth") {
			b.Error("a follower still reports a depth")
		}
	})
}

func TestChangesAndSweepsAddKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		changed, counts := make(chan struct{}, 1), map[string]int{}
		var q *Queue[string]
		q = New(Config[string]{
			Changed: changed, Enqueue: func() { q.Add("changed") },
			SweepEvery: time.Minute, Sweep: func() { q.Add("swept") },
			Reconcile: func(_ context.Context, key string) (Result, error) {
				counts[key]++
				return Done, nil
			},
		})
		changed <- struct{}{}
		q.Add("early")
		term, end := context.WithTimeout(t.Context(), 150*time.Second)
		defer end()
		if err := q.Run(term, NewMonitor(metric.New(), slog.New(slog.DiscardHandler))); err != nil || fmt.Sprint(counts) != "map[changed:1 early:1 swept:2]" {
			t.Errorf("reconciled %v; error %v", counts, err)
		}
	})
}

func TestMetricsAndLogs(t *testing.T) {
	errs := map[string]error{"key-a": nil, "key-b": errOutage, "key-c": ci.Errorf(ci.Conflict, "stale"), "key-d": errors.New("broken")}
	run(t, Config[string]{}, func(_ context.Context, key string, _ int) (Result, error) {
		time.Sleep(125 * time.Millisecond)
		return After(time.Hour), errs[key]
	}, func(b *bed) {
		for key := range errs {
			b.Add(key)
		}
		b.pass(0)
		b.wantIn(b.scrape(), `slipway_reconcile_queue_depth{loop="test"} 3`, `slipway_reconcile_panics_total{loop="test"} 0`)
		b.pass(500 * time.Millisecond)
		text := b.scrape()
		b.wantIn(text, `slipway_reconcile_queue_depth{loop="test"} 3`, `slipway_reconcile_duration_seconds_sum{loop="test"} 0.5`,
			`result="ok"} 1`, `result="temporary"} 1`, `result="conflict"} 1`, `result="error"} 1`)
		b.wantIn(b.logged.String(), `msg="cannot work" loop=test key=key-b`, "key=key-d error=broken")
		if strings.Contains(text, "key-") || strings.Contains(b.logged.String(), "stale") {
			b.Errorf("a metric names a key, or a conflict is a warning:\n%s", &b.logged)
		}
	})
}

// model checks a queue against the state that it reconciles: a version for each key.
type model struct {
	mu            sync.Mutex
	rng           *rand.Rand
	workers       int
	wanted, acted map[string]int
	running       map[string]bool
	violations    []string
}

func (m *model) change(key string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.wanted[key]++
}

func (m *model) reconcile(_ context.Context, key string, _ int) (Result, error) {
	m.mu.Lock()
	if m.running[key] || len(m.running) == m.workers {
		m.violations = append(m.violations, fmt.Sprint(key, " started beside ", m.running))
	}
	m.running[key] = true
	version, took, outcome := m.wanted[key], m.rng.IntN(3), m.rng.IntN(8)
	m.mu.Unlock()

	time.Sleep(time.Duration(took) * time.Second)

	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.running, key)
	switch outcome {
	case 0:
		panic("a bug")
	case 1, 2:
		return Done, errOutage
	}
	m.acted[key] = version
	if outcome == 3 {
		return After(time.Duration(took) * time.Second), nil
	}
	return Done, nil
}

// Under any mix of changes, failures and panics, the limits hold and every key's last change is acted on.
func TestNoChangeIsLost(t *testing.T) {
	for seed := range uint64(100) {
		changes := rand.New(rand.NewPCG(seed, 1))
		m := &model{
			rng: rand.New(rand.NewPCG(seed, 2)), workers: 1 + changes.IntN(4),
			wanted: map[string]int{}, acted: map[string]int{}, running: map[string]bool{},
		}
		run(t, Config[string]{Workers: m.workers}, m.reconcile, func(b *bed) {
			for range 60 {
				key := fmt.Sprint(changes.IntN(6))
				m.change(key)
				[]func(string){b.Add, b.AddNow}[changes.IntN(2)](key)
				time.Sleep(time.Duration(changes.IntN(3)) * time.Second)
			}
			b.pass(24 * time.Hour)
			if fmt.Sprint(m.acted) != fmt.Sprint(m.wanted) || len(m.violations) > 0 || len(b.items) > 0 {
				b.Errorf("seed %d: acted on %v of %v; %d keys are left; %v", seed, m.acted, m.wanted, len(b.items), m.violations)
			}
		})
	}
}
