package toolstore

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
)

var levels = []string{"untrusted", "member", "protected"}

// role is what decides an attempt's grant.
type role struct {
	tenant, link, level int
}

var protected = role{level: 2}

func (r role) grant(step string) ci.ToolCacheGrant {
	g := ci.ToolCacheGrant{Tool: "go", Step: step}
	for level := r.level; level < len(levels); level++ {
		seed := sha256.Sum256(fmt.Append(nil, r.tenant, r.link, level))
		s := ci.ToolCacheScope{Trust: levels[level], PublicKey: ed25519.NewKeyFromSeed(seed[:]).Public().(ed25519.PublicKey)}
		g.Read = append(g.Read, s)
		if level == r.level {
			g.Write = s
			g.Seed = seed[:]
		}
	}
	return g
}

// fixture is a bucket that counts reads, and can hang or lose uploads.
type fixture struct {
	*objectstoretest.Fake
	t          *testing.T
	gets, puts atomic.Int64
	hangs      atomic.Bool
	lostPut    atomic.Int64 // its number
}

func newFixture(t *testing.T) *fixture { return &fixture{Fake: objectstoretest.Memory(), t: t} }

func (f *fixture) Get(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	f.gets.Add(1)
	if f.hangs.Load() {
		<-ctx.Done()
	}
	return f.Fake.Get(ctx, key, off, n)
}

func (f *fixture) Put(ctx context.Context, key string, r io.Reader, size int64, opt objectstore.PutOptions) (string, error) {
	if f.puts.Add(1) == f.lostPut.Load() {
		return "", ci.Errorf(ci.Unavailable, "connection reset")
	}
	return f.Fake.Put(ctx, key, r, size, opt)
}

func (f *fixture) open(host string, g ci.ToolCacheGrant) *Session {
	s, err := Open(f.t.Context(), Config{Dir: host, Bucket: func() objectstore.Bucket { return f }, Prefix: "cache/", Tenant: "shop", Grant: g})
	if err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(s.Close)
	return s
}

func keyOf(n int) Key { return sha256.Sum256(fmt.Append(nil, n)) }

func (f *fixture) get(s *Session, n int) (string, bool) {
	e, ok := s.Get(f.t.Context(), keyOf(n))
	if !ok {
		return "", false
	}
	content, err := e.Open()
	if err != nil {
		return "", false
	}
	defer content.Close()
	data, err := io.ReadAll(content)
	return string(data), err == nil
}

func (f *fixture) put(s *Session, n int, text string) {
	err := s.Put(keyOf(n), strings.NewReader(text), int64(len(text)), nil)
	if err != nil {
		f.t.Error(err)
	}
}

// build uses a range of entries, and writes those that it misses. An empty host is a new one.
func (f *fixture) build(host, step string, from, to, wantHits int) ci.ToolCacheUse {
	f.t.Helper()
	if host == "" {
		host = f.t.TempDir()
	}
	s := f.open(host, protected.grant(step))
	defer s.Close()
	for n := from; n < to; n++ {
		want := strings.Repeat(fmt.Sprint(keyOf(n)), n%5)
		got, ok := f.get(s, n)
		if !ok {
			f.put(s, n, want)
		} else if got != want {
			f.t.Errorf("entry %d is %q", n, got)
		}
	}
	use, warnings := s.Finish(f.t.Context(), true)
	if use.Hits != int64(wantHits) || use.Misses != int64(to-from-wantHits) {
		f.t.Errorf("got %+v and %q, want %d hits", use, warnings, wantHits)
	}
	return use
}

func TestNewHostDoesNotPayForOtherBuilds(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.build("", "test", 0, 100, 0)
	alone := f.build("", "test", 0, 101, 100)
	for i := range 20 {
		f.build("", fmt.Sprint("other", i), 1000+50*i, 1050+50*i, 0)
	}
	f.gets.Store(0)
	among := f.build("", "test", 0, 150, 101)
	if f.gets.Load() > 5+mergeAt || among.Downloaded > alone.Downloaded+1000*(slotSize+2) {
		t.Errorf("%d requests and %d bytes; without other builds %d bytes", f.gets.Load(), among.Downloaded, alone.Downloaded)
	}
	f.gets.Store(0)
	f.build("", "without a plan", 1000, 2000, 1000)
	if f.gets.Load() > 1+mergeAt+20*2*wholePackAt {
		t.Errorf("%d requests for 20 packs", f.gets.Load())
	}
}

func TestEntriesInUseOutliveRetention(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		first := t.TempDir()
		second := t.TempDir()
		f.build(first, "test", 0, 10, 0)
		f.build(second, "test", 0, 10, 10)
		old := f.Keys()
		time.Sleep(refreshAfter)
		f.build(first, "test", 0, 5, 5)
		use := f.build(second, "test", 0, 5, 5)
		if use.Uploaded != int64(5*planRowSize) {
			t.Errorf("a second host has refreshed them again: %+v", use)
		}
		_ = f.Delete(t.Context(), old...)
		f.build("", "test", 0, 10, 5)
	})
}

func TestLaterAttemptRepeatsAFailedUpload(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	host := t.TempDir()
	f.Down(true)
	f.build(host, "test", 0, 10, 0)
	f.Down(false)
	f.build(host, "test", 0, 10, 10)
	f.build("", "test", 0, 10, 10)
}

func TestHungBucketCostsOneTimeout(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.build("", "test", 0, 50, 0)
		f.hangs.Store(true)
		begun := time.Now()
		f.build("", "test", 0, 50, 0)
		if time.Since(begun) != stallTimeout {
			t.Errorf("the build took %s", time.Since(begun))
		}
	})
}

func TestWriterThatMayNotReadGetsOnlyItsOwn(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	host := t.TempDir()
	g := protected.grant("test")
	other := f.open(host, g)
	g.Read = nil
	s := f.open(host, g)
	f.put(s, 1, "own")
	f.put(other, 1, "other")
	f.put(other, 2, "other")
	own, _ := f.get(s, 1)
	_, hit := f.get(s, 2)
	if own != "own" || hit {
		t.Errorf("got %q, and a hit of another: %t", own, hit)
	}
}

func TestRefusedEntries(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	s := f.open(t.TempDir(), protected.grant("test"))
	for want, err := range map[string]error{
		"1 GiB":          s.Put(keyOf(1), iotest.ErrReader(errors.New("it was read")), MaxEntry+1, nil),
		"unexpected EOF": s.Put(keyOf(1), strings.NewReader("short"), 9, nil),
		"its digest":     s.Put(keyOf(1), strings.NewReader("x"), 1, &Digest{}),
	} {
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
	_, hit := f.get(s, 1)
	_, warnings := s.Finish(t.Context(), true)
	if hit || len(warnings) != 3 || len(f.Keys()) > 0 {
		t.Errorf("hit %t, warnings %q, objects %q", hit, warnings, f.Keys())
	}
}

func TestChangedFileIsNeitherServedNorSigned(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	host := t.TempDir()
	writer := f.open(host, protected.grant("test"))
	f.put(writer, 1, "good")
	f.put(writer, 2, "next")
	e, _ := f.open(host, role{}.grant("test")).Get(t.Context(), keyOf(1))
	err := errors.Join(os.Chmod(e.Path, 0o644), os.WriteFile(e.Path, []byte("evil"), 0o644))
	if err != nil {
		t.Fatal(err)
	}
	writer.Finish(t.Context(), true)
	for _, dir := range []string{host, t.TempDir()} {
		s := f.open(dir, protected.grant("test"))
		changed, hit := f.get(s, 1)
		next, _ := f.get(s, 2)
		if hit || next != "next" {
			t.Errorf("got %q and %q", changed, next)
		}
	}
}

func TestTrimKeepsTheRecentlyUsed(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.Down(true)
	h := Host{t.TempDir()}
	f.build(h.Dir, "test", 0, 10, 0)
	id := h.Copies()[0].ID
	half := h.Size(id)
	f.build(h.Dir, "test", 10, 20, 0)
	dir := filepath.Join(h.Dir, id, entriesDir)
	eachFile(dir, func(path string, _ *unix.Stat_t) { _ = os.Chtimes(path, time.Time{}, time.Now().Add(-5*time.Hour)) })
	f.build(h.Dir, "test", 0, 10, 10)
	trimEntries(dir, time.Now(), half)
	if h.Size(id) != half {
		t.Errorf("%d bytes are left, want %d", h.Size(id), half)
	}
	f.build(h.Dir, "test", 0, 10, 10)
	err := h.Trim(t.Context(), time.Now().Add(maxIdle+time.Hour))
	if err != nil || len(h.Copies()) > 0 {
		t.Errorf("after a week: %v, %v", h.Copies(), err)
	}
}

func TestRemovalWaitsForTheStep(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	h := Host{t.TempDir()}
	s := f.open(h.Dir, protected.grant("test"))
	f.put(s, 1, "x")
	all := ci.CacheRemoval{Prefix: true, Generation: 1}
	_ = h.Remove("bank", []ci.CacheRemoval{all})
	listed := h.List(orders.CacheQuery{Tenant: "shop", Match: all})
	if len(listed) != 1 || !listed[0].InUse || len(h.List(orders.CacheQuery{Tenant: "bank", Match: all})) > 0 {
		t.Errorf("listed %+v", listed)
	}
	err := errors.Join(h.Remove("shop", []ci.CacheRemoval{all}), h.Trim(t.Context(), time.Now()))
	_, hit := f.get(s, 1)
	s.Close()
	err = errors.Join(err, h.Trim(t.Context(), time.Now()))
	if err != nil || !hit || len(h.Copies()) > 0 {
		t.Errorf("hit %t, left %v, %v", hit, h.Copies(), err)
	}
}

func FuzzObjects(f *testing.F) {
	p := newPackRef(scopeID{}, 100)
	f.Add(packContents{p: {fingerprint(keyOf(1))}}.encode())
	f.Add(make([]byte, rowSize))
	private := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	f.Fuzz(func(t *testing.T, data []byte) {
		s := openSegment(bytes.NewReader(data), int64(len(data)))
		err := s.addTo(packContents{}, scopeID{})
		if err != nil || len(s.find(keyOf(1))) > maxCandidates {
			t.Errorf("as a segment: %v", err)
		}
		rows, _ := decodeTable(private.Public().(ed25519.PublicKey), p, slices.Concat(data, ed25519.Sign(private, signedText(p, data))))
		for _, r := range rows {
			if r.end < r.start || r.end > p.table() {
				t.Errorf("as a table: %+v", r)
			}
		}
	})
}

// distantBucket takes a second for each upload and listing.
type distantBucket struct{ objectstore.Bucket }

func (b distantBucket) Put(ctx context.Context, key string, r io.Reader, size int64, opt objectstore.PutOptions) (string, error) {
	time.Sleep(time.Second)
	return b.Bucket.Put(ctx, key, r, size, opt)
}

func (b distantBucket) List(ctx context.Context, prefix, after string) ([]objectstore.Object, error) {
	time.Sleep(time.Second)
	return b.Bucket.List(ctx, prefix, after)
}

func TestFinishTakesTwoRoundTrips(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		bucket := func() objectstore.Bucket { return distantBucket{f} }
		s, err := Open(t.Context(), Config{Dir: t.TempDir(), Bucket: bucket, Prefix: "cache/", Grant: protected.grant("test")})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		f.get(s, 1)
		f.put(s, 1, strings.Repeat("x", packBytes))
		f.put(s, 2, "last")
		synctest.Wait()
		begun := time.Now()
		s.Finish(t.Context(), true)
		took := time.Since(begun)
		got, _ := f.get(f.open(t.TempDir(), protected.grant("other")), 2)
		if took != 2*time.Second || got != "last" {
			t.Errorf("it took %s, and another host got %q", took, got)
		}
	})
}
