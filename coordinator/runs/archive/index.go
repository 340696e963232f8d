package archive

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"iter"
	"path"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

const (
	// indexCacheBytes holds the entries of about 400,000 runs.
	indexCacheBytes = 32 << 20
	// maxIndexListings bounds how often a lookup starts again because the leader has merged a segment.
	maxIndexListings = 3
)

// errNoIndex means that the index is incomplete, damaged or being replaced, so that only the marks list all runs.
var errNoIndex = errors.New("the index of archived runs is not complete")

// segment is one immutable object of the index, named SEQUENCE_TERM. DESIGN.md describes the index.
type segment struct {
	head
	entries string // newest run first
}

// head describes the index as of a segment.
type head struct {
	// Complete says that the index has every run that was archived up to the term in the segment's name.
	Complete bool
	Segments []segmentRef // the last is the segment itself
}

type segmentRef struct {
	Name           string
	Entries        int
	Oldest, Newest ci.RunID
}

func (s *segment) all() iter.Seq[entry] {
	return func(yield func(entry) bool) {
		for line := range strings.Lines(s.entries) {
			if !yield(entry(line)) {
				return
			}
		}
	}
}

func (a *Archive) segmentKey(name string) string { return logpath.RunIndex(a.root) + name }

// segmentMAC covers the name, which says in which term the segment is complete.
func (a *Archive) segmentMAC(name string, text []byte) []byte {
	m := hmac.New(sha256.New, a.secret())
	m.Write([]byte("run index 1\n" + name + "\n")) // no other use of the secret begins so
	m.Write(text)
	return m.Sum(nil)
}

func (a *Archive) putSegment(ctx context.Context, name string, s *segment) error {
	text, err := json.Marshal(s.head)
	if err != nil {
		return ci.Errorf(ci.Internal, "cannot encode the index of archived runs: %w", err)
	}
	text = append(append(text, '\n'), s.entries...)
	err = a.store(ctx, a.segmentKey(name), append(text, a.segmentMAC(name, text)...))
	if err == nil {
		a.segments.Put(name, s, len(text))
	}
	return err
}

// segment returns errNoIndex for a segment that is missing or damaged.
func (a *Archive) segment(ctx context.Context, name string) (*segment, error) {
	s, ok := a.segments.Get(name)
	if ok {
		return s, nil
	}
	signed, err := a.load(ctx, a.segmentKey(name))
	if err != nil && isOutage(ctx, err) {
		return nil, err
	}
	text := signed[:max(0, len(signed)-sha256.Size)]
	if err != nil || !hmac.Equal(signed[len(text):], a.segmentMAC(name, text)) {
		return nil, errNoIndex
	}
	header, entries, _ := strings.Cut(string(text), "\n")
	s = &segment{entries: entries}
	if json.Unmarshal([]byte(header), &s.head) != nil {
		return nil, errNoIndex
	}
	a.segments.Offer(name, s, len(text)) // not Put, because a lookup scans all segments
	return s, nil
}

// isOutage reports whether a read has failed for a reason that says nothing about the object.
func isOutage(ctx context.Context, err error) bool {
	return ctx.Err() != nil || ci.KindOf(err) == ci.Unavailable
}

// segmentNames lists the index, oldest segment first.
func (a *Archive) segmentNames(ctx context.Context) (names []string, _ error) {
	err := a.eachPage(ctx, logpath.RunIndex(a.root), func(page []string) error {
		names = append(names, page...)
		return nil
	})
	return names, err
}

// eachPage calls fn with the last elements of the keys that have a prefix.
func (a *Archive) eachPage(ctx context.Context, prefix string, fn func(names []string) error) error {
	for after := ""; ; {
		page, err := a.bucket.List(ctx, prefix, after)
		if err != nil {
			return err
		}
		names := make([]string, len(page))
		for i, o := range page {
			names[i], after = path.Base(o.Key), o.Key
		}
		err = fn(names)
		if err != nil || len(page) < objectstore.ListPage {
			return err
		}
	}
}

// lookup finds the candidates of one listing.
type lookup struct {
	*Archive
	segments []segmentRef // nil until the index is opened
	listings int
}

// newest returns the newest n runs that a query may mean; fewer are all. It uses the index if that is complete.
func (l *lookup) newest(ctx context.Context, q Query, n int) ([]place, error) {
	for l.segments != nil || l.listings < maxIndexListings {
		places, err := l.newestIndexed(ctx, q, n)
		if !errors.Is(err, errNoIndex) {
			return places, err
		}
		l.segments = nil
	}
	return l.newestMarked(ctx, q, n)
}

// open finds the segments of the current term's index.
func (l *lookup) open(ctx context.Context) error {
	l.listings++
	suffix := "_" + l.Term(ctx)
	names, err := l.segmentNames(ctx)
	if err != nil {
		return err
	}
	names = slices.DeleteFunc(names, func(name string) bool { return !strings.HasSuffix(name, suffix) })
	latest := &segment{}
	if len(names) > 0 {
		latest, err = l.segment(ctx, names[len(names)-1])
	}
	if err != nil {
		return err
	}
	if !latest.Complete {
		l.listings = maxIndexListings
		return errNoIndex
	}
	l.segments = slices.SortedFunc(slices.Values(latest.Segments), func(x, y segmentRef) int { return cmp.Compare(y.Newest, x.Newest) })
	return nil
}

func (l *lookup) newestIndexed(ctx context.Context, q Query, n int) (found []place, _ error) {
	if l.segments == nil {
		err := l.open(ctx)
		if err != nil {
			return nil, err
		}
	}
	selector := selectorOf(q)
	for _, ref := range l.segments {
		tooNew := q.Before != "" && ref.Oldest >= q.Before
		if tooNew || ref.Newest <= q.After {
			continue
		}
		s, err := l.segment(ctx, ref.Name)
		if err != nil {
			return nil, err
		}
		found = append(found, s.find(q, selector, n)...)
		slices.SortFunc(found, func(x, y place) int { return cmp.Compare(y.run, x.run) })
		found = slices.Compact(found)
		if len(found) >= n {
			found, q.After = found[:n], found[n-1].run
		}
	}
	return found, nil
}

// find returns the segment's newest n runs that a query may mean.
func (s *segment) find(q Query, selector selector, n int) (found []place) {
	for e := range s.all() {
		p, fields := e.split()
		if p.run <= q.After || len(found) == n {
			break
		}
		tooNew := q.Before != "" && p.run >= q.Before
		repeated := len(found) > 0 && found[len(found)-1] == p
		if tooNew || repeated || !selector.selects(fields) {
			continue
		}
		span, wanted := q.Tenants[p.tenant]
		if wanted && span.Oldest <= p.run && p.run <= span.Newest {
			found = append(found, p)
		}
	}
	return found
}
