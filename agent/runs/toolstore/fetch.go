package toolstore

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	parallelDownloads = 8
	// A plan has a packRef and a key for each entry that a step used, in the order of use.
	planRowSize = packRefSize + len(Key{})
	// maxGap is how many unwanted bytes are downloaded to save a request.
	maxGap = 512 << 10
	// wholePackAt is the number of unplanned entries of one pack at which the rest of it is downloaded.
	wholePackAt = 3
	// maxWait is how long a request waits for downloads. Turborepo and Gradle give up after 30 s.
	maxWait = 25 * time.Second
)

func planName(step string) string {
	sum := sha256.Sum256([]byte(runtime.GOARCH + " " + step))
	return hex.EncodeToString(sum[:16])
}

// download brings some entries of a pack to the host's disk.
type download struct {
	pack    packRef
	keys    []Key // nil: all
	started atomic.Bool
	done    chan struct{}
}

func newDownload(p packRef, keys ...Key) *download {
	return &download{pack: p, keys: keys, done: make(chan struct{})}
}

// fetcher downloads entries for a session: ahead of time by the step's plans, and on demand by the indexes.
type fetcher struct {
	bucket *bucket
	scopes []*scope
	warn   func(error)
	tasks  *lifecycle.Tasks
	turns  chan struct{} // limits downloads on demand

	plansRead chan struct{} // guards the next two
	planned   map[Key]*download
	hasPlan   map[scopeID]bool

	indexesRead chan struct{} // guards indexes
	indexes     []index

	mu      sync.Mutex
	demands map[packRef][]*download
	broken  map[packRef]bool
}

func startFetcher(ctx context.Context, b *bucket, scopes []*scope, step string, warn func(error)) *fetcher {
	f := &fetcher{
		bucket: b, scopes: scopes, warn: warn, tasks: lifecycle.NewTasks(ctx), turns: make(chan struct{}, parallelDownloads),
		plansRead: make(chan struct{}), planned: map[Key]*download{}, hasPlan: map[scopeID]bool{},
		indexesRead: make(chan struct{}), indexes: make([]index, len(scopes)),
		demands: map[packRef][]*download{}, broken: map[packRef]bool{},
	}
	f.tasks.Go("indexes", f.readIndexes)
	f.tasks.Go("read ahead", func(ctx context.Context) {
		var g errgroup.Group
		g.SetLimit(parallelDownloads)
		for _, d := range f.readPlans(ctx, step) {
			g.Go(func() error {
				f.run(ctx, d)
				return nil
			})
		}
		_ = g.Wait() // run reports failures
	})
	return f
}

func (f *fetcher) stop() {
	f.warn(f.tasks.Stop())
	for _, x := range f.indexes {
		x.close()
	}
}

func (f *fetcher) readIndexes(ctx context.Context) {
	defer close(f.indexesRead)
	var reading sync.WaitGroup
	for i, s := range f.scopes {
		reading.Go(func() {
			var err error
			f.indexes[i], err = f.bucket.loadIndex(ctx, s)
			f.warn(err)
		})
	}
	reading.Wait()
}

// readPlans returns the downloads for the step's last attempt in each scope, the most trusted scope first.
func (f *fetcher) readPlans(ctx context.Context, step string) (downloads []*download) {
	defer close(f.plansRead)
	plans := make([][]byte, len(f.scopes))
	var reading sync.WaitGroup
	for i, s := range f.scopes {
		reading.Go(func() {
			var err error
			plans[i], err = f.bucket.readAll(ctx, f.bucket.key(s, kindPlan, step), 0, maxUsed*planRowSize)
			f.warn(err)
		})
	}
	reading.Wait()
	byPack := map[packRef]*download{}
	for i, plan := range slices.Backward(plans) {
		f.hasPlan[f.scopes[i].id] = len(plan) > 0
		for b := range slices.Chunk(plan[:len(plan)-len(plan)%planRowSize], planRowSize) {
			p := packRef(b)
			key := Key(b[packRefSize:])
			if f.planned[key] != nil || f.scopeOf(p) == nil {
				continue
			}
			if byPack[p] == nil {
				byPack[p] = newDownload(p)
				downloads = append(downloads, byPack[p])
			}
			byPack[p].keys = append(byPack[p].keys, key)
			f.planned[key] = byPack[p]
		}
	}
	return downloads
}

// scopeOf returns nil for a pack that the attempt may not read.
func (f *fetcher) scopeOf(p packRef) *scope {
	for _, s := range f.scopes {
		if s.id == p.scope() {
			return s
		}
	}
	return nil
}

// fetch tries the packs that may have a key until found returns true.
func (f *fetcher) fetch(ctx context.Context, key Key, found func() bool) {
	ctx, cancel := context.WithTimeout(ctx, maxWait)
	defer cancel()
	if !await(ctx, f.plansRead) {
		return
	}
	planned := f.planned[key]
	if planned != nil {
		f.need(ctx, planned)
		if found() {
			return
		}
	}
	if !await(ctx, f.indexesRead) {
		return
	}
	for _, x := range f.indexes {
		for _, p := range x.find(key) {
			if ctx.Err() != nil || f.bucket.paused() {
				return
			}
			f.need(ctx, f.demand(p, key))
			if found() {
				return
			}
		}
	}
}

func await(ctx context.Context, done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	case <-ctx.Done():
		return false
	}
}

// demand returns the download for an unplanned entry. A build that uses several entries of a pack tends to use more.
func (f *fetcher) demand(p packRef, key Key) *download {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case len(f.demands[p]) < wholePackAt-1:
		f.demands[p] = append(f.demands[p], newDownload(p, key))
	case len(f.demands[p]) < wholePackAt:
		f.demands[p] = append(f.demands[p], newDownload(p))
	}
	return f.demands[p][len(f.demands[p])-1]
}

// need starts a download ahead of its turn, and waits for it. The download outlives the request.
func (f *fetcher) need(ctx context.Context, d *download) {
	if !d.started.Load() {
		f.tasks.Go("download", func(ctx context.Context) {
			f.turns <- struct{}{}
			defer func() { <-f.turns }()
			f.run(ctx, d)
		})
	}
	await(ctx, d.done)
}

// run returns immediately if the download has already started.
func (f *fetcher) run(ctx context.Context, d *download) {
	if d.started.Swap(true) {
		return
	}
	defer close(d.done)
	s := f.scopeOf(d.pack)
	f.mu.Lock()
	broken := f.broken[d.pack]
	f.mu.Unlock()
	if s == nil || broken || ctx.Err() != nil {
		return
	}
	err := f.transfer(ctx, s, d)
	if err != nil && ci.KindOf(err) != ci.Unavailable {
		err = fmt.Errorf("pack %s: %w", d.pack.name(), err)
		f.mu.Lock()
		f.broken[d.pack] = true
		f.mu.Unlock()
	}
	f.warn(err)
}

func (f *fetcher) transfer(ctx context.Context, s *scope, d *download) error {
	present := func(key Key) bool {
		_, ok := s.find(key)
		return ok
	}
	wanted := map[Key]bool{}
	for _, key := range d.keys {
		if !present(key) {
			wanted[key] = true
		}
	}
	if d.keys != nil && len(wanted) == 0 {
		return nil
	}
	object := f.bucket.key(s, kindPack, d.pack.name())
	table, err := f.bucket.readAll(ctx, object, d.pack.table(), maxTableSize)
	if err != nil {
		return err
	}
	rows, err := decodeTable(s.PublicKey, d.pack, table)
	if err != nil {
		return err
	}
	rows = slices.DeleteFunc(rows, func(r row) bool {
		if d.keys == nil {
			return present(r.key)
		}
		return !wanted[r.key]
	})
	for len(rows) > 0 {
		n := 1
		for n < len(rows) && rows[n].start-rows[n-1].end <= maxGap {
			n++
		}
		err = f.bucket.read(ctx, object, rows[0].start, rows[n-1].end-rows[0].start, func(body io.Reader) error {
			return s.unpack(d.pack, rows[:n], bufio.NewReaderSize(body, 64<<10))
		})
		if err != nil {
			return err
		}
		rows = rows[n:]
	}
	return nil
}
