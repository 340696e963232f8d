package usage

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/memcache"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

const (
	// maxListings bounds how often a day is listed while writers replace its objects.
	maxListings = 5
	cacheBytes  = 64 << 20
	parallel    = 16
	callTimeout = time.Minute
)

// object is a day's summary, followed by its ledger. It is named DAY_SEQUENCE_ENTRIES_HEAD_UNIQUE, and never overwritten.
type object struct {
	name, etag string
	day        string
	// sequence sorts an object after those that it replaces, so a listing in progress cannot miss both.
	sequence int
	entries  int
	head     int64 // the size of the summary
}

func parseName(name string) (o object, ok bool) {
	var unique string
	o.name = name
	_, err := fmt.Sscanf(strings.ReplaceAll(name, "_", " "), "%s %d %d %d %s", &o.day, &o.sequence, &o.entries, &o.head, &unique)
	if err != nil {
		return o, false
	}
	_, err = time.Parse(time.DateOnly, o.day)
	return o, err == nil && o.head > 0
}

// store reads and writes the objects of one tenant.
type store struct {
	codec
	bucket objectstore.Bucket
	tenant ci.TenantID
	dir    string
	cache  *memcache.Cache[string, cachedSummary] // by directory and day
}

func (s *store) place(name, part string) string { return string(s.tenant) + "/" + name + "#" + part }

// eachPage calls fn for each page of a listing.
func eachPage(ctx context.Context, b objectstore.Bucket, prefix, after string, fn func([]objectstore.Object) error) error {
	for {
		listing, cancel := context.WithTimeout(ctx, callTimeout)
		page, err := b.List(listing, prefix, after)
		cancel()
		if err == nil {
			err = fn(page)
		}
		if err != nil || len(page) < objectstore.ListPage {
			return err
		}
		after = page[len(page)-1].Key
	}
}

// list returns the objects by day: those of one day if it is given, and none before the day from.
func (s *store) list(ctx context.Context, day, from string) (map[string][]object, error) {
	days := map[string][]object{}
	if from != "" {
		from = s.dir + from
	}
	err := eachPage(ctx, s.bucket, s.dir+day, from, func(page []objectstore.Object) error {
		for _, listed := range page {
			o, ok := parseName(strings.TrimPrefix(listed.Key, s.dir))
			if ok {
				o.etag = listed.ETag
				days[o.day] = append(days[o.day], o)
			}
		}
		return nil
	})
	return days, err
}

// get reads the first n bytes of an object, or all of it if n is negative.
func (s *store) get(ctx context.Context, name string, n int64) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	body, err := s.bucket.Get(ctx, s.dir+name, 0, n)
	if err != nil {
		return nil, err
	}
	defer func() { _ = body.Close() }()
	data, err := io.ReadAll(io.LimitReader(body, maxObject))
	if err != nil {
		return nil, ci.Errorf(ci.Unavailable, "cannot read %s: %w", s.dir+name, err)
	}
	return data, nil
}

func (s *store) put(ctx context.Context, name string, data []byte) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	_, err := s.bucket.Put(ctx, s.dir+name, bytes.NewReader(data), int64(len(data)), objectstore.PutOptions{})
	return err
}

func (s *store) delete(ctx context.Context, keys []string) error {
	if len(keys) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return s.bucket.Delete(ctx, keys...)
}

// storedDay is the union of a day's objects.
type storedDay struct {
	*ledger
	day      string
	sequence int
	merged   []string // the keys of the objects whose entries the ledger has
	damaged  []string // the keys of those that no version can read
	refused  error    // why the bucket did not return one
	warnings []string
}

func (s *store) load(ctx context.Context, day string) (*storedDay, error) {
	for range maxListings {
		days, err := s.list(ctx, day, "")
		if err != nil {
			return nil, err
		}
		d, err := s.union(ctx, day, days[day])
		if err == nil || ci.KindOf(err) != ci.NotFound {
			return d, err
		}
	}
	return nil, ci.Errorf(ci.Unavailable, "the summary of %s keeps changing; try again", day)
}

func (s *store) union(ctx context.Context, day string, objects []object) (*storedDay, error) {
	d := &storedDay{ledger: newLedger(), day: day}
	for _, o := range objects {
		data, err := s.get(ctx, o.name, -1)
		if err != nil && ci.KindOf(err) == ci.Forbidden {
			// One object in cold storage, or with a disabled key, must not stop the archiving of all tenants.
			d.refused = err
			d.warnings = append(d.warnings, fmt.Sprintf("the bucket refuses to return a summary of tenant %s for %s: %v", s.tenant, day, err))
			continue
		}
		if err != nil {
			return nil, err
		}
		var l ledger
		err = s.open(s.place(o.name, "ledger"), data[min(o.head, int64(len(data))):], &l)
		if errors.Is(err, errDamaged) {
			d.damaged = append(d.damaged, s.dir+o.name)
		}
		if err != nil {
			d.warnings = append(d.warnings, fmt.Sprintf("cannot read a summary of tenant %s for %s: %v; %s", s.tenant, day, err, remedy))
			continue
		}
		d.merge(&l)
		d.merged = append(d.merged, s.dir+o.name)
		d.sequence = max(d.sequence, o.sequence)
	}
	return d, nil
}

// replace writes a day as a new object, and then deletes only the objects that the new one contains.
func (s *store) replace(ctx context.Context, d *storedDay) error {
	head := s.pack(d.summarize())
	name := fmt.Sprintf("%s_%09d_%d_%d_%s", d.day, d.sequence+1, d.size(), sha256.Size+len(head), id.New())
	data := append(s.sign(s.place(name, "summary"), head), s.sign(s.place(name, "ledger"), s.pack(d.ledger))...)
	err := s.put(ctx, name, data)
	if err != nil {
		return err
	}
	return s.delete(ctx, d.merged)
}

// daySummary is what a query knows of one tenant and day.
type daySummary struct {
	summary
	entries  int
	warnings []string
}

// summary reads only the head of a day's single object. If that fails, or if several objects overlap, it adds up the ledgers.
func (s *store) summary(ctx context.Context, day string, objects []object) (daySummary, error) {
	if len(objects) == 1 {
		sum, err := s.head(ctx, objects[0])
		if err == nil {
			return daySummary{summary: sum, entries: objects[0].entries}, nil
		}
	}
	d, err := s.load(ctx, day)
	if err != nil {
		return daySummary{}, err
	}
	return daySummary{summary: d.summarize(), entries: d.size(), warnings: d.warnings}, nil
}

func (s *store) head(ctx context.Context, o object) (summary, error) {
	cached, ok := s.cache.Get(s.dir + o.day)
	if ok && cached.object == o {
		return cached.summary, nil
	}
	data, err := s.get(ctx, o.name, o.head)
	if err != nil {
		return nil, err
	}
	var sum summary
	err = s.open(s.place(o.name, "summary"), data, &sum)
	if err != nil {
		return nil, err
	}
	cached = cachedSummary{object: o, summary: sum}
	s.cache.Offer(s.dir+o.day, cached, cached.weight()) // not Put, because queries scan their period
	return sum, nil
}

// cachedSummary is the summary of a tenant's day, and the object that it is from.
type cachedSummary struct {
	object  object
	summary summary
}

// weight estimates the memory that a cached summary takes.
func (c cachedSummary) weight() int {
	bytes := 1024
	for _, rows := range c.summary {
		bytes += len(rows)
	}
	return bytes
}
