package usage

import (
	"bytes"
	"io"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

func (f *fixture) summaryKey(tenant string) string {
	for _, key := range f.bucket.Keys() {
		if strings.HasPrefix(key, prefix+"t-"+tenant+"/2") {
			return key
		}
	}
	f.t.Fatalf("tenant %s has no summary", tenant)
	return ""
}

func (f *fixture) put(key string, r io.Reader) {
	_, err := f.bucket.Put(f.t.Context(), key, r, -1, objectstore.PutOptions{})
	f.check(err)
}

func (f *fixture) expect(h *History, attempts int, warning string) {
	f.t.Helper()
	report := f.usage(h, ByStep)
	got := strings.Join(report.Warnings, "\n")
	if report.Total.Attempts != attempts || !strings.Contains(got, warning) || (got == "") != (warning == "") {
		f.t.Errorf("got %d attempts and the warnings %q, want %d and %q", report.Total.Attempts, got, attempts, warning)
	}
}

func TestLossIsReportedAndRebuilt(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		damage            func(f *fixture, run ci.RunID)
		attempts, rebuilt int
		warning, remains  string
	}{
		"truncated": {attempts: 1, rebuilt: 2, warning: "damaged", damage: func(f *fixture, _ ci.RunID) {
			f.put(f.summaryKey("a"), strings.NewReader("x"))
		}},
		"deleted": {attempts: 1, rebuilt: 2, warning: "lost entries of 2000-01-01", damage: func(f *fixture, _ ci.RunID) {
			f.check(f.bucket.Delete(f.t.Context(), f.summaryKey("a")))
		}},
		"copied from another tenant": {attempts: 2, rebuilt: 2, warning: "no coordinator", damage: func(f *fixture, _ ci.RunID) {
			body, err := f.bucket.Get(f.t.Context(), f.summaryKey("b"), 0, -1)
			f.check(err)
			f.put(strings.Replace(f.summaryKey("b"), "/t-b/", "/t-a/", 1), body)
		}},
		"run expired": {attempts: 2, rebuilt: 2, damage: func(f *fixture, run ci.RunID) {
			f.check(f.bucket.Delete(f.t.Context(), logpath.RunRecord(root, "a", run)))
		}},
		"summary and run unreadable": {attempts: 1, rebuilt: 1, warning: "damaged", remains: "cannot be read", damage: func(f *fixture, run ci.RunID) {
			f.put(f.summaryKey("a"), strings.NewReader("x"))
			f.put(logpath.RunRecord(root, "a", run), strings.NewReader("damaged"))
		}},
		"summary and run deleted": {attempts: 1, rebuilt: 1, warning: "lost", remains: "lost", damage: func(f *fixture, run ci.RunID) {
			f.check(f.bucket.Delete(f.t.Context(), f.summaryKey("a"), logpath.RunRecord(root, "a", run)))
		}},
		"tenant deleted": {attempts: 2, rebuilt: 2, damage: func(f *fixture, _ ci.RunID) { f.do(&state.DeleteTenant{Tenant: "b"}) }},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t)
				h := f.history(f.bucket, f.Store.View)
				stop := f.start(h.Run)
				f.keep(h)
				run := f.create("a")
				f.fail(run, 0, time.Minute)
				f.fail(f.create("b"), 0, time.Minute)
				advance(8 * time.Hour)
				f.expect(h, 2, "")
				stop()
				tc.damage(f, run)
				f.start(h.Run)
				advance(time.Second)
				f.expect(h, tc.attempts, tc.warning)
				f.fail(f.create("a"), 0, time.Minute) // a new attempt on that day must not hide the loss
				f.expect(h, tc.attempts+1, tc.warning)
				h.StartRebuild()
				advance(time.Second)
				f.expect(h, tc.rebuilt+1, tc.remains)
				r := h.LastRebuild()
				if !r.Done || r.Error != "" || r.TenantsDone != r.Tenants || (len(r.Warnings) > 0) != (tc.remains != "") {
					t.Errorf("the rebuild is %+v", r)
				}
			})
		})
	}
}

// executed returns an attempt that waited for a minute and prepared for another.
func executed(result ci.AttemptState, duration time.Duration) *ci.Attempt {
	queued := time.Now().Add(-48 * time.Hour)
	return &ci.Attempt{
		State: result, Agent: "h1", QueuedAt: queued, AssignedAt: ci.ClusterTime(time.Minute), RunningTime: ci.ClusterTime(2 * time.Minute),
		StartedAt: queued.Add(2 * time.Minute), FinishedAt: queued.Add(2*time.Minute + duration), Resources: ci.Resources{Memory: 4 << 30},
	}
}

func TestFigures(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	h := f.history(f.bucket, f.Store.View)
	cached := func(duration time.Duration, hits int64) *ci.Attempt {
		a := executed(ci.AttemptSucceeded, duration)
		a.ToolCaches = []ci.ToolCacheUse{{Hits: hits, Misses: 100 - hits}}
		return a
	}
	measured := executed(ci.AttemptTimedOut, 59*time.Minute)
	measured.Usage.MaxMemory = 1 << 30
	skewed := executed(ci.AttemptFailed, 61*time.Minute)
	skewed.StartedAt = skewed.StartedAt.Add(time.Hour)
	debug := finishedRun("a", "w", "debug", executed(ci.AttemptFailed, time.Minute))
	debug.Debug = &ci.DebugRun{}
	f.check(h.Record(t.Context(), []*ci.Run{
		debug,
		finishedRun("a", "w", "memory", measured, executed(ci.AttemptCanceled, time.Hour), executed(ci.AttemptRunning, 0)),
		finishedRun("a", "w", "cached", cached(10*time.Minute, 2), cached(time.Minute, 90), cached(3*time.Minute, 50)),
		finishedRun("a", "w", "never cold", cached(time.Minute, 100)),
		finishedRun("a", "w", "clock ahead", skewed),
		finishedRun("a", "w", "reused", &ci.Attempt{State: ci.AttemptSucceeded, QueuedAt: time.Now(), Reused: &ci.ReusedAttempt{Duration: time.Minute}}),
	}))
	want := map[string]Figures{
		"debug":       {Attempts: 1, Slot: 120, Wait: 60},
		"memory":      {Attempts: 2, Failed: 1, Slot: 7260, Wait: 120, Duration: 3540, Measured: 1, Reserved: 4, Unused: 3, Peak: 1 << 30},
		"cached":      {Attempts: 3, Passed: 3, Slot: 1020, Wait: 180, Duration: 840},
		"never cold":  {Attempts: 1, Passed: 1, Slot: 120, Wait: 60, Duration: 60},
		"clock ahead": {Attempts: 1, Failed: 1, Slot: 120, Wait: 60, Duration: 60},
		"reused":      {Attempts: 1, Reused: 1, ReuseSaved: 60},
	}
	for _, row := range f.usage(h, ByStep).Rows {
		row.Waits = Histogram{}
		row.Durations = Histogram{}
		if row.Figures != want[row.Key.Step] || (row.CacheSaved != nil) != (row.Key.Step == "cached") {
			t.Errorf("got %+v", row)
		}
	}
	for _, by := range groupings {
		total := f.usage(h, by).Total
		if total.Attempts != 9 || *total.CacheSaved != 16*60 || math.Abs(*total.Durations.Percentile(95)-3540) > 354 {
			t.Errorf("the total by %s is %+v", by, total)
		}
	}
}

func TestPeriod(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 3, 2, 1, 0, 0, 0, time.FixedZone("", 2*3600))
	for since, want := range map[string]string{
		"1d": "2026-03-01", "2d": "2026-02-28 2026-03-01", "2026-02-28": "2026-02-28 2026-03-01",
		"12h": "2026-03-01", "24h": "2026-02-28 2026-03-01", "1w": "2026-02-23 2026-02-24 2026-02-25 2026-02-26 2026-02-27 2026-02-28 2026-03-01",
		"0d": "", "-1d": "", "401d": "", "30": "", "-12h": "", "58w": "", "2026-03-02": "", "0001-01-01": "", "99999999999999999999d": "",
	} {
		p, err := parsePeriod(since, "", now)
		if strings.Join(p.days, " ") != want || (err != nil) != (want == "") {
			t.Errorf("%s: got %v and %v", since, p.days, err)
		}
	}
}

func FuzzParsers(f *testing.F) {
	f.Add([]byte{3, 200, 1, 103, 1})
	f.Add([]byte("2026-01-01_000000001_5_100_x"))
	f.Fuzz(func(t *testing.T, data []byte) {
		o, ok := parseName(string(data))
		if ok && (o.head <= 0 || !bytes.Contains(data, []byte(o.day))) {
			t.Errorf("parsed as %+v", o)
		}
		var first, second Histogram
		if first.UnmarshalBinary(data) != nil {
			return
		}
		again, _ := first.MarshalBinary()
		if second.UnmarshalBinary(again) != nil || first != second {
			t.Errorf("%v became %v", first, second)
		}
	})
}

func TestServiceMemoryIsNotUnused(t *testing.T) {
	t.Parallel()
	def := ci.Step{ID: "s", Services: []ci.StepService{{Resources: ci.Resources{Memory: 256}}, {}}}
	a := &ci.Attempt{State: ci.AttemptSucceeded, Resources: def.Reservation(ci.Resources{Memory: 64}), Usage: ci.Usage{MaxMemory: 50}}
	r := &ci.Run{Workflow: &ci.Workflow{Steps: []ci.Step{def}}, Steps: []*ci.StepRun{{ID: "s", Attempts: []*ci.Attempt{a}}}}
	days := ledgers{}
	days.addAttempts(nil, r)
	entry := days.at(time.Time{}).Attempts[idOf(r.ID, "s", a.ID, a.Fence)]
	if entry.Reserved != 64 || entry.Peak != 50 {
		t.Errorf("%d of %d were used", entry.Peak, entry.Reserved)
	}
}
