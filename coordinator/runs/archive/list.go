package archive

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

const (
	// lookFor is how long a listing goes on to look for runs that are wanted.
	lookFor = 2 * time.Second
	// maxChunk is how many records it reads before it looks at the clock.
	maxChunk = 100
)

// Query says which archived runs to list.
type Query struct {
	Tenants map[ci.TenantID]state.Span // whose runs, and between which ids they are
	Before  ci.RunID                   // only older ones; empty for all
	After   ci.RunID                   // only newer ones; empty for all
	Want    func(*ci.Run) bool
	// Want must refuse a run that lacks one of Labels, or matches none of Filters. They spare reading its record.
	Filters []state.RunFilter
	Labels  map[string]string
	Limit   int
}

// place is a run of a listing.
type place struct {
	tenant ci.TenantID
	run    ci.RunID
}

// Runs lists archived runs, the newest first. It looks for a bounded time: when that
// is over, rest is the last one it has looked at, from where the next call goes on.
func (a *Archive) Runs(ctx context.Context, q Query) (found []*ci.Run, rest ci.RunID, err error) {
	began, candidates := time.Now(), &lookup{Archive: a}
	for chunk := min(q.Limit, maxChunk); ; chunk = min(4*chunk, maxChunk) {
		places, err := candidates.newest(ctx, q, chunk)
		if err != nil {
			return nil, "", err
		}
		runs, err := a.read(ctx, places)
		if err != nil {
			return nil, "", err
		}
		for _, r := range runs {
			if r == nil || !q.Want(r) {
				continue
			}
			if found = append(found, r); len(found) == q.Limit {
				return found, "", nil
			}
		}
		if len(places) < chunk {
			return found, "", nil
		}
		q.Before = places[len(places)-1].run
		if time.Since(began) > lookFor {
			return found, q.Before, nil
		}
	}
}

// read reads records. One that is gone is nil: an operator's rule may drop old ones.
func (a *Archive) read(ctx context.Context, places []place) ([]*ci.Run, error) {
	runs := make([]*ci.Run, len(places))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(together)
	for i, p := range places {
		g.Go(func() error {
			r, err := a.Run(ctx, p.tenant, p.run)
			if err != nil && ci.KindOf(err) != ci.NotFound {
				return err
			}
			runs[i] = r
			return nil
		})
	}
	return runs, g.Wait()
}

// newestMarked returns the newest n runs of a query's tenants and period; fewer are all.
func (a *Archive) newestMarked(ctx context.Context, q Query, n int) ([]place, error) {
	lists, next := make([][]place, len(q.Tenants)), 0 // made whole: each goroutine has a place of its own
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(together)
	for t, span := range q.Tenants {
		// Both ends stay out: one is before all ids of that moment, one behind the id.
		after := max(q.After, ci.RunID(id.Moment(id.Time(string(span.Oldest)))))
		before := span.Newest + "~"
		if q.Before != "" {
			before = min(before, q.Before)
		}
		if after >= before {
			continue
		}
		into := next
		next++
		g.Go(func() (err error) {
			list, err := a.marked(ctx, t, after, before, n)
			lists[into] = list
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	all := slices.Concat(lists...)
	slices.SortFunc(all, func(x, y place) int { return cmp.Compare(y.run, x.run) })
	return all[:min(n, len(all))], nil
}

// marked returns the runs of a tenant between two ids, at least the newest n where
// there are so many. Buckets list in rising order only, so it lists windows of time,
// going back: wider ones while they hold little, and narrower ones where they hold more than
// a page.
func (a *Archive) marked(ctx context.Context, t ci.TenantID, after, before ci.RunID, n int) (found []place, err error) {
	first, from := id.Time(string(after)), id.Time(string(before))
	to := a.mark(t, before)
	for width := time.Minute; len(found) < n && !from.Before(first); {
		from = from.Add(-width)
		begin := a.mark(t, ci.RunID(id.Moment(from)))
		if from.Before(first) {
			begin = a.mark(t, after)
		}
		ids, whole, err := a.between(ctx, logpath.RunMarks(a.root, t), begin, to, width == time.Minute)
		if err != nil {
			return nil, err
		}
		if !whole {
			from, width = from.Add(width), width/8
			continue
		}
		for _, run := range slices.Backward(ids) {
			found = append(found, place{t, run})
		}
		if 8*len(ids) < n {
			width *= 8
		}
		to = begin
	}
	return found, nil
}

// between lists the runs whose marks lie between two keys, both left out. Unless it is to
// have all, it gives up where there are more than one page.
func (a *Archive) between(ctx context.Context, prefix, after, before string, all bool) (ids []ci.RunID, whole bool, err error) {
	for {
		page, err := a.bucket.List(ctx, prefix, after)
		if err != nil {
			return nil, false, err
		}
		for _, o := range page {
			if o.Key >= before {
				return ids, true, nil
			}
			after = o.Key
			ids = append(ids, ci.RunID(o.Key[strings.LastIndexByte(o.Key, '/')+1:]))
		}
		if len(page) < objectstore.ListPage {
			return ids, true, nil
		}
		if !all {
			return nil, false, nil
		}
	}
}
