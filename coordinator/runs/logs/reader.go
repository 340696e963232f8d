// Package logs reads what attempts leave behind: log records, wherever they
// are at the moment, final states and artifacts.
package logs

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/memcache"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

const (
	// maxPageBytes bounds the data of one page, whatever its records weigh. A
	// page has at least one record, so that every reader gets on.
	maxPageBytes = 1 << 20
	// pollStored is how often the bucket is asked for news of an attempt whose
	// agent does not answer. The agent writes a chunk every 2 s at most.
	pollStored = time.Second
	// awayAfter is how long the bucket may take for the first of what an agent has given
	// back, but no longer than graceOfWait beyond what the caller waits for.
	awayAfter = 10 * time.Second
	// graceOfWait leaves time for the answer: a client gives a call up 5 s after its wait.
	graceOfWait = 3 * time.Second
)

// Tailer reads records of an attempt from the agent that runs it: those from
// record number from on (a negative one counts back from the end), waiting for the first at most wait. End means that
// the log is over and next is its length. Beside an error, a next behind from is the first
// record that the agent still has.
type Tailer interface {
	Tail(ctx context.Context, attempt ci.AttemptID, from int64, limit int, wait time.Duration) (records []logpath.Record, next int64, end bool, err error)
}

// Config is what a Reader needs.
type Config struct {
	Bucket objectstore.Bucket
	Tailer Tailer
	Log    *slog.Logger
}

// Reader reads logs. It is safe for concurrent use.
type Reader struct {
	cfg Config
	// chunks are by key. A chunk changes once at most: an agent of an earlier release that is killed before
	// it has noted one puts it again, with what came since.
	chunks    *memcache.Cache[string, *chunk]
	indexes   *memcache.Cache[string, logpath.Index] // of complete logs, by key and checksum
	manifests *memcache.Cache[manifestKey, *logpath.Manifest]
	unpackers sync.Pool
	reads     chan struct{}
}

// New returns a reader.
func New(cfg Config) *Reader {
	return &Reader{
		cfg: cfg, unpackers: sync.Pool{New: newUnpacker}, reads: make(chan struct{}, maxReads),
		chunks:    memcache.New[string, *chunk](cacheBytes),
		indexes:   memcache.New[string, logpath.Index](indexCacheBytes),
		manifests: memcache.New[manifestKey, *logpath.Manifest](maxManifests),
	}
}

// Log names one attempt's log.
type Log struct {
	Path    logpath.Path
	Attempt ci.AttemptID
	// Over tells whether the attempt is over by now, so that everything there
	// will ever be is in the bucket, and what that is, if it is known (see
	// ci.Attempt.WholeLog). It is asked again while a call waits.
	Over func() (whole ci.LogManifest, over bool)
}

// Query says which part to read. A cursor is a record number: how many records
// the caller has seen.
type Query struct {
	From  int64
	Tail  int           // begin this many records before the end instead of at From
	Limit int           // records; at least 1
	Wait  time.Duration // for a first record, when there is none yet
	// AcceptChunk allows a page with a Chunk, which costs the coordinator no decoding.
	AcceptChunk bool
}

// Page is a part of a log.
type Page struct {
	Records []logpath.Record // their data is shared, and must not be changed
	Next    int64            // the cursor behind the last record
	End     bool             // no more will come
	// Missing is how many records before Next are left out while the bucket is away. The
	// page's one record says so.
	Missing int64
	// Chunk is a stored chunk in place of Records. It has Skip earlier records, and then the InChunk records of the page.
	Chunk         []byte
	Skip, InChunk int64
}

// Read returns a part of a log: from the agent while the attempt lives, else
// from the bucket. Record numbers are the same in both, so a caller that passes
// Next on sees neither gap nor repetition when the source changes, but for what is
// Missing.
func (r *Reader) Read(ctx context.Context, l Log, q Query) (Page, error) {
	deadline := time.Now().Add(q.Wait)
	if q.Tail > 0 {
		from, err := r.tailStart(ctx, l, q.Tail)
		if err != nil {
			return Page{}, err
		}
		q.From = from
	}
	for {
		page, err := r.once(ctx, l, q, max(0, time.Until(deadline)))
		left := time.Until(deadline)
		gone := ci.KindOf(err) == ci.NotFound // and does not come back
		if err == nil && (len(page.Records) > 0 || page.Chunk != nil || page.End) || gone || ctx.Err() != nil || left <= 0 {
			return page, err
		}
		if !retry.Pause(ctx, min(left, pollStored)) {
			return Page{}, ci.Errorf(ci.Canceled, "stopped waiting for the log of attempt %s: %w", l.Attempt, ctx.Err())
		}
	}
}

// once asks each source at most once.
func (r *Reader) once(ctx context.Context, l Log, q Query, wait time.Duration) (Page, error) {
	whole, over := l.Over()
	if !over {
		records, next, end, err := r.cfg.Tailer.Tail(ctx, l.Attempt, q.From, q.Limit, wait)
		if err == nil {
			return Page{Records: records, Next: next, End: end}, nil
		}
		if ctx.Err() != nil {
			return Page{}, ci.Errorf(ci.Canceled, "stopped reading the log of attempt %s: %w", l.Attempt, ctx.Err())
		}
		r.cfg.Log.DebugContext(ctx, "cannot get the log from the agent; reading it from the bucket", "attempt", l.Attempt, "error", err)
		// It may have ended meanwhile, which is why the agent has nothing left.
		whole, over = l.Over()
		if !over && next > q.From {
			return r.givenBack(ctx, l, q, next, wait)
		}
	}
	if over && q.AcceptChunk {
		page, err := r.packed(ctx, l.Path, whole, q.From)
		if err != nil || page.Chunk != nil {
			return page, err
		}
	}
	s, err := r.stored(ctx, l.Path, whole, q.From, q.Limit)
	if err != nil {
		return Page{}, err
	}
	end := s.drained && (over || s.complete)
	return Page{Records: s.records, Next: q.From + int64(len(s.records)), End: end}, nil
}

// givenBack reads what only the bucket has of a log that is written: the agent has the
// records from number kept on. Once the bucket has been away for long the reader goes on
// there.
func (r *Reader) givenBack(ctx context.Context, l Log, q Query, kept int64, wait time.Duration) (Page, error) {
	within, cancel := context.WithTimeout(ctx, min(awayAfter, wait+graceOfWait))
	defer cancel()
	for {
		s, err := r.stored(within, l.Path, ci.LogManifest{}, q.From, q.Limit)
		if err == nil || len(s.records) > 0 { // the next call meets the error
			return Page{Records: s.records, Next: q.From + int64(len(s.records))}, nil
		}
		if ci.KindOf(err) != ci.Unavailable && within.Err() == nil {
			return Page{}, err
		}
		if retry.Pause(within, pollStored) {
			continue
		}
		if ctx.Err() != nil {
			return Page{}, ci.Errorf(ci.Canceled, "stopped reading the log of attempt %s: %w", l.Attempt, ctx.Err())
		}
		r.cfg.Log.DebugContext(ctx, "the bucket is unavailable; following the log without its beginning", "attempt", l.Attempt, "error", err)
		return without(q.From, kept), nil
	}
}

// without is a page that says that the records before number kept are left out.
func without(from, kept int64) Page {
	word := fmt.Appendf(nil, "%d lines are missing here for now: the object store is unavailable; the log shows them again once it is back", kept-from)
	return Page{
		Records: []logpath.Record{{Time: time.Now(), Stream: logpath.System, Data: word}},
		Next:    kept, Missing: kept - from,
	}
}

// tailStart finds the record number that lies n records before the end as it
// is now.
func (r *Reader) tailStart(ctx context.Context, l Log, n int) (int64, error) {
	whole, over := l.Over()
	if !over {
		// Who writes it knows how long it is, also while the bucket is away.
		if _, next, _, err := r.cfg.Tailer.Tail(ctx, l.Attempt, -1, 1, 0); err == nil {
			return max(0, next-int64(n)), nil
		}
	}
	leave, err := r.enter(ctx)
	if err != nil {
		return 0, err
	}
	index, err := r.index(ctx, l.Path, whole)
	at, complete := index.Lines, index.Complete // its chunks may be many: they are not held
	leave()
	if err != nil && ci.KindOf(err) != ci.NotFound {
		return 0, err
	}
	// The index may lag by seconds: walk from there to the end.
	for !complete {
		page, err := r.once(ctx, l, Query{From: at, Limit: tailPage}, 0)
		if err != nil {
			return 0, err
		}
		at = page.Next
		if page.End || len(page.Records) == 0 {
			break
		}
	}
	return max(0, at-int64(n)), nil
}

// tailPage is the page of the walk to the end; maxPageBytes bounds it too.
const tailPage = 10_000

// Status reads an attempt's final status from the bucket; false when there is
// none, which is so until logs and artifacts are whole.
func (r *Reader) Status(ctx context.Context, p logpath.Path) (logpath.Status, bool, error) {
	var s logpath.Status
	err := r.getJSON(ctx, p.Status(), &s)
	switch {
	case err == nil:
		return s, true, nil
	case ci.KindOf(err) == ci.NotFound:
		return s, false, nil
	default:
		return s, false, err
	}
}

// ArtifactURL returns an address at which an artifact can be fetched for ttl.
func (r *Reader) ArtifactURL(ctx context.Context, p logpath.Path, name string, ttl time.Duration) (string, error) {
	key := p.Artifact(name)
	if _, err := r.cfg.Bucket.Stat(ctx, key); err != nil {
		if ci.KindOf(err) == ci.NotFound {
			return "", ci.Errorf(ci.NotFound, "artifact %s is not in the bucket any more: %w", name, err)
		}
		return "", err
	}
	return r.cfg.Bucket.URL(ctx, key, ttl)
}

// errCut is a chunk that ends before its zstd stream or line does.
var errCut = errors.New("it is truncated")
