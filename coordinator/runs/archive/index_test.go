package archive

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

const testRoot = "s3://b/p/c1"

// countedBucket counts reads and listings.
type countedBucket struct {
	objectstore.Bucket
	requests atomic.Int64
}

func (c *countedBucket) Get(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	c.requests.Add(1)
	return c.Bucket.Get(ctx, key, off, n)
}

func (c *countedBucket) List(ctx context.Context, prefix, after string) ([]objectstore.Object, error) {
	c.requests.Add(1)
	return c.Bucket.List(ctx, prefix, after)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func commit(n int) string { return fmt.Sprintf("%x", sha256.Sum256(fmt.Append(nil, n)))[:40] }

// numberedRun returns a run with a commit, a branch and a label that it shares with few others.
func numberedRun(run ci.RunID, n int) ci.Run {
	return ci.Run{
		ID: run, Tenant: []ci.TenantID{"a", "b"}[n%2], Workflow: &ci.Workflow{Name: "w"},
		Source: ci.Source{SHA: commit(n / 2), Branch: fmt.Sprint("branch-", n/5)}, Labels: map[string]string{"order": fmt.Sprint(n)},
	}
}

func lookupOf(spans map[ci.TenantID]state.Span, f state.RunFilter, labels map[string]string) Query {
	return Query{Tenants: spans, Limit: 21, Filters: []state.RunFilter{f}, Labels: labels, Want: func(r *ci.Run) bool {
		return f.Matches(r) && (labels == nil || r.Labels["order"] == labels["order"])
	}}
}

func TestLookupAmong50000Runs(t *testing.T) {
	t.Parallel()
	const runs, wanted = 50_000, 1234
	b := newBed(t)
	check(t, b.k.completeIndex(t.Context()))
	idOf := func(n int) ci.RunID { return made(b.wall.Add(time.Duration(n)*time.Minute), n) }
	var entries []entry
	for n := range runs {
		r := numberedRun(idOf(n), n)
		if n/10 == wanted/10 { // a lookup that reads another record finds none, but counts the request
			check(t, b.k.Archive.put(t.Context(), &r))
		}
		entries = append(entries, entryOf(&r))
		if len(entries) == batch {
			check(t, b.k.index.add(t.Context(), b.k.Archive, entries))
			entries = nil
		}
	}
	span := state.Span{Oldest: idOf(0), Newest: idOf(runs)}
	spans := map[ci.TenantID]state.Span{"a": span, "b": span}
	for name, c := range map[string]struct {
		filter state.RunFilter
		labels map[string]string
		found  int
	}{
		"a commit":          {filter: state.RunFilter{SHA: commit(wanted / 2)}, found: 2},
		"a short commit":    {filter: state.RunFilter{SHA: commit(wanted / 2)[:7]}, found: 2},
		"a new commit":      {filter: state.RunFilter{SHA: commit(-1)}},
		"a branch":          {filter: state.RunFilter{Branch: fmt.Sprint("branch-", wanted/5)}, found: 5},
		"an unknown branch": {filter: state.RunFilter{Branch: "other"}},
		"a label":           {labels: map[string]string{"order": fmt.Sprint(wanted)}, found: 1},
		"an unknown label":  {labels: map[string]string{"order": "none"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			bucket := &countedBucket{Bucket: b.bucket}
			follower := New(bucket, testRoot, secret)
			for _, limit := range []int{20, 1 + c.found} { // the second lookup has the segments in memory
				found, rest, err := follower.Runs(t.Context(), lookupOf(spans, c.filter, c.labels))
				requests := int(bucket.requests.Swap(0))
				if err != nil || rest != "" || len(found) != c.found || requests > limit {
					t.Errorf("%d runs with %d requests, want %d with at most %d (%v)", len(found), requests, c.found, limit, err)
				}
			}
		})
	}
}

// indexModel archives runs under changing leaders, and knows which runs exist.
type indexModel struct {
	*bed
	term int
	runs []ci.Run
}

func (m *indexModel) newLeader() {
	m.term++
	m.k = Keeper{Archive: m.member(m.bucket), Source: m.s, Proposer: m.bed, Log: m.k.Log, Policy: m.k.Policy}
}

func (m *indexModel) member(bucket objectstore.Bucket) *Archive {
	a, term := New(bucket, testRoot, secret), fmt.Sprint(m.term)
	a.Term = func(context.Context) string { return term }
	return a
}

// finish creates n finished runs. Their IDs are not in the order of their archiving.
func (m *indexModel) finish(rng *rand.Rand, n int) (created []*ci.Run) {
	for range n {
		r := numberedRun(made(m.wall.Add(-time.Duration(rng.IntN(1000))*time.Minute), len(m.runs)), len(m.runs))
		m.runs = append(m.runs, r)
		r.Workflow, r.WorkflowHash = nil, m.hash
		m.do(&state.CreateRun{Run: r}, &state.EndStep{Run: r.ID, Step: "s", Generation: 1, State: ci.StepSkipped}, &state.SetRun{Run: r.ID, State: ci.RunPassed})
		created = append(created, m.s.View().Run(r.ID))
	}
	return created
}

// archiveWithoutIndex does what the leader of an earlier release does.
func (m *indexModel) archiveWithoutIndex(runs []*ci.Run) {
	for _, r := range runs {
		check(m.t, m.k.Archive.put(m.t.Context(), r))
		m.do(&state.ArchiveRuns{Runs: []state.ArchivedRun{{ID: r.ID, Index: r.Index}}})
	}
}

func (m *indexModel) spans() map[ci.TenantID]state.Span {
	spans := map[ci.TenantID]state.Span{}
	for _, tenant := range state.ArchivedTenants(m.s.View()) {
		spans[tenant], _ = m.s.View().Archived(tenant)
	}
	return spans
}

// compare lists runs on a new member, in pages, and returns the number of requests.
func (m *indexModel) compare(q Query) int64 {
	m.t.Helper()
	var want, got []ci.RunID
	for _, r := range m.runs {
		if _, visible := q.Tenants[r.Tenant]; visible && q.Want(&r) {
			want = append(want, r.ID)
		}
	}
	slices.Sort(want)
	slices.Reverse(want)
	bucket := &countedBucket{Bucket: m.bucket}
	for a := m.member(bucket); ; {
		page, rest, err := a.Runs(m.t.Context(), q)
		check(m.t, err)
		for _, r := range page {
			got = append(got, r.ID)
		}
		if len(page) == q.Limit {
			rest = got[len(got)-1]
		}
		if rest == "" {
			break
		}
		q.Before = rest
	}
	if !slices.Equal(got, want) {
		m.t.Fatalf("in term %d, %+v lists %v, want %v", m.term, q.Filters, got, want)
	}
	return bucket.requests.Load()
}

func newIndexModel(t *testing.T) *indexModel {
	m := &indexModel{bed: newBed(t)}
	m.k.Policy.MaxRuns = 0
	m.newLeader()
	return m
}

func TestNoLookupMissesARun(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(uint64(testkit.Seed(t)), 0))
	m := newIndexModel(t)
	m.archiveWithoutIndex(m.finish(rng, 2))
	for range 25 {
		segments, err := m.k.Archive.segmentNames(t.Context())
		check(t, err)
		switch action := rng.IntN(8); {
		case action == 0:
			m.newLeader()
			m.archiveWithoutIndex(m.finish(rng, rng.IntN(40)))
			m.newLeader()
		case action == 1:
			m.newLeader()
		case action == 2 && len(segments) > 0:
			check(t, m.bucket.Delete(t.Context(), m.k.Archive.segmentKey(segments[0])))
		case action == 3 && len(segments) > 0:
			_, err = m.bucket.Put(t.Context(), m.k.Archive.segmentKey(segments[rng.IntN(len(segments))]), strings.NewReader("x"), 1, objectstore.PutOptions{})
			check(t, err)
		case action == 4:
			_ = m.k.completeIndex(t.Context()) // it fails once for a damaged segment
		default:
			m.finish(rng, rng.IntN(80))
			m.drain()
		}
		n := rng.IntN(len(m.runs))
		m.compare(lookupOf(m.spans(), state.RunFilter{SHA: commit(n / 2)[:1+rng.IntN(20)]}, nil))
	}

	m.newLeader()
	if m.k.completeIndex(t.Context()) != nil {
		check(t, m.k.completeIndex(t.Context()))
	}
	m.compare(lookupOf(m.spans(), state.RunFilter{}, nil))
	m.compare(lookupOf(map[ci.TenantID]state.Span{"b": m.spans()["b"]}, state.RunFilter{Workflow: "w"}, nil))
	for n := range m.runs {
		requests := m.compare(lookupOf(m.spans(), state.RunFilter{}, map[string]string{"order": fmt.Sprint(n)}))
		if requests > 6 {
			t.Fatalf("a lookup in the complete index made %d requests", requests)
		}
	}
}

func TestUnreadableRecordFailsTheLookup(t *testing.T) {
	t.Parallel()
	m := newIndexModel(t)
	runs := m.finish(rand.New(rand.NewPCG(1, 1)), 4)
	m.archiveWithoutIndex(runs)
	_, err := m.bucket.Put(t.Context(), logpath.RunRecord(testRoot, "a", runs[0].ID), strings.NewReader("x"), 1, objectstore.PutOptions{})
	check(t, err)
	check(t, m.bucket.Delete(t.Context(), logpath.RunRecord(testRoot, "b", runs[1].ID)))
	check(t, m.k.completeIndex(t.Context()))
	for tenant, fails := range map[ci.TenantID]bool{"a": true, "b": false} {
		spans := map[ci.TenantID]state.Span{tenant: m.spans()[tenant]}
		found, _, err := m.member(m.bucket).Runs(t.Context(), lookupOf(spans, state.RunFilter{SHA: commit(0)}, nil))
		if len(found) > 0 || (err != nil) != fails {
			t.Errorf("tenant %s has %d runs: %v", tenant, len(found), err)
		}
	}
}
