package usage

import (
	"context"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// faultyBucket delays writes and deletions beyond the caller's term, and loses them or their answers.
type faultyBucket struct {
	objectstore.Bucket
	healthy atomic.Bool
	mu      sync.Mutex
	random  *rand.Rand
}

func (b *faultyBucket) call(ctx context.Context, do func(context.Context) error) error {
	if b.healthy.Load() {
		return do(ctx)
	}
	b.mu.Lock()
	fault := b.random.IntN(8)
	delay := time.Duration(b.random.Int64N(int64(3 * time.Hour)))
	b.mu.Unlock()
	switch fault {
	case 0:
		return ci.Errorf(ci.Unavailable, "the request was lost")
	case 1:
		_ = do(ctx)
		return ci.Errorf(ci.Unavailable, "the answer was lost")
	case 2, 3:
		<-time.After(delay)
	}
	return do(context.WithoutCancel(ctx))
}

func (b *faultyBucket) Put(ctx context.Context, key string, r io.Reader, size int64, opt objectstore.PutOptions) (string, error) {
	return "", b.call(ctx, func(ctx context.Context) error {
		_, err := b.Bucket.Put(ctx, key, r, size, opt)
		return err
	})
}

func (b *faultyBucket) Delete(ctx context.Context, keys ...string) error {
	return b.call(ctx, func(ctx context.Context) error { return b.Bucket.Delete(ctx, keys...) })
}

type sums struct {
	attempts   int
	wait, slot float64
}

// simulation drives a cluster, and adds up its attempts by tenant and by day without the code under test.
type simulation struct {
	*fixture
	random *rand.Rand
	faulty *faultyBucket
	leader *History
	depose func()
	runs   []*ci.Run
	want   map[string]sums
}

// elect replaces the leader. The previous one continues to write, from the state that it last saw.
func (s *simulation) elect() {
	s.depose()
	var stale atomic.Pointer[state.View]
	s.leader = s.history(s.faulty, func() *state.View {
		v := stale.Load()
		if v == nil {
			return s.Store.View()
		}
		return v
	})
	s.start(s.leader.Run)
	stop := s.keep(s.leader)
	s.depose = func() {
		stale.CompareAndSwap(nil, s.Store.View())
		stop()
	}
}

func (s *simulation) execute(r *ci.Run) {
	wait := time.Duration(s.random.IntN(600)) * time.Second
	duration := time.Duration(s.random.IntN(1<<s.random.IntN(16))) * time.Second
	s.fail(r.ID, wait, duration)
	for _, key := range []string{string(r.Tenant), time.Now().UTC().Format(time.DateOnly)} {
		old := s.want[key]
		s.want[key] = sums{old.attempts + 1, old.wait + wait.Seconds(), old.slot + duration.Seconds()}
	}
}

func (s *simulation) submit() {
	run := s.create([]ci.TenantID{"a", "b"}[s.random.IntN(2)])
	r := s.Store.View().Run(run)
	s.runs = append(s.runs, r)
	s.execute(r)
}

func (s *simulation) retry(r *ci.Run) {
	if s.Store.View().Run(r.ID) == nil {
		archived, err := s.archive.Run(s.t.Context(), r.Tenant, r.ID)
		if err != nil {
			return // it has expired
		}
		ops, err := state.ReturnRun(archived)
		s.check(err)
		s.do(ops...)
	}
	s.do(&state.RetryRun{Run: r.ID, Mode: state.RetryFailed})
	s.execute(r)
}

// compare reports whether a query was complete. Such a query must be exact, and no query may count too much.
func (s *simulation) compare() (complete bool) {
	report, err := s.leader.Usage(s.t.Context(), everything, ByTenant)
	if err != nil {
		return false
	}
	got := map[string]sums{}
	for _, row := range report.Rows {
		got[string(row.Key.Tenant)] = sums{row.Attempts, row.Wait, row.Slot}
	}
	for i, day := range report.Days {
		if day.Attempts > 0 {
			got[report.Dates[i]] = sums{day.Attempts, day.Wait, day.Slot}
		}
	}
	complete = len(report.Warnings) == 0
	tooHigh := got["a"].attempts > s.want["a"].attempts || got["b"].attempts > s.want["b"].attempts
	if tooHigh || (complete && !maps.Equal(got, s.want)) {
		s.t.Fatalf("got  %v\nwant %v", got, s.want)
	}
	return complete
}

// settle suspends the faults, after which a query must be complete.
func (s *simulation) settle() {
	s.faulty.healthy.Store(true)
	defer s.faulty.healthy.Store(false)
	advance(4 * time.Hour)
	if !s.compare() {
		s.t.Fatalf("warnings remain: %v", s.usage(s.leader, ByTenant).Warnings)
	}
}

func (s *simulation) act() {
	synctest.Wait()
	r := s.runs[s.random.IntN(len(s.runs))]
	switch s.random.IntN(14) {
	case 0, 1:
		s.elect()
	case 2: // a released version leads for a while
		s.depose()
		s.depose = s.keep(nil)
		synctest.Wait()
		s.retry(r)
		s.submit()
		advance(2 * time.Hour)
		s.elect()
		s.compare()
		s.settle()
	case 3:
		s.bucket.Down(true)
		s.submit()
		s.compare()
		s.bucket.Down(false)
	case 4: // a lifecycle rule deletes the archive
		for _, old := range s.runs {
			s.check(s.bucket.Delete(s.t.Context(), logpath.RunRecord(root, old.Tenant, old.ID)))
		}
	case 5:
		s.leader.StartRebuild()
	case 6, 7:
		s.retry(r)
	case 8, 9:
		s.compare()
	default:
		s.submit()
	}
}

func TestEachAttemptCountsOnce(t *testing.T) {
	t.Parallel()
	seed := testkit.Seed(t)
	for round := range uint64(8) {
		t.Run(fmt.Sprint(round), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &simulation{fixture: newFixture(t), random: rand.New(rand.NewPCG(seed, round)), depose: func() {}, want: map[string]sums{}}
				s.faulty = &faultyBucket{Bucket: s.bucket, random: rand.New(rand.NewPCG(round, seed))}
				s.elect()
				s.submit()
				for range 80 {
					s.act()
				}
				s.settle()
			})
		})
	}
}
