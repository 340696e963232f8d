package toolstore

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

// maxWarnings limits the warnings of a session.
const maxWarnings = 3

// Config configures a Session.
type Config struct {
	Dir    string // of the host's store
	Bucket func() objectstore.Bucket
	Prefix string // of the tenant's caches in the bucket
	Tenant ci.TenantID
	Repo   caches.Repo
	Grant  ci.ToolCacheGrant
}

// Session is one attempt's use of one tool's cache. It is safe for concurrent use.
type Session struct {
	bucket  *bucket
	repo    caches.Repo
	step    string
	read    []*scope
	write   *scope // nil for an attempt that only reads
	private ed25519.PrivateKey
	fetcher *fetcher
	uploads *lifecycle.Tasks
	turns   chan struct{} // limits concurrent uploads

	mu       sync.Mutex
	used     map[Key]*use
	order    []*use // by first use
	pending  batch
	packs    packContents // uploaded by this session
	written  int64
	counts   ci.ToolCacheUse
	warnings []string
}

// use is an entry that the attempt has read or written.
type use struct {
	key   Key
	scope *scope
	record
	own bool // the attempt wrote it
}

// Open starts a session, which reads ahead in the background. The caller must call Close.
func Open(ctx context.Context, cfg Config) (*Session, error) {
	s := &Session{
		bucket: &bucket{current: cfg.Bucket, prefix: cfg.Prefix, tool: cfg.Grant.Tool},
		repo:   cfg.Repo, step: planName(cfg.Grant.Step), turns: make(chan struct{}, parallelUploads),
		used: map[Key]*use{}, packs: packContents{}, counts: ci.ToolCacheUse{Tool: cfg.Grant.Tool},
	}
	err := s.openScopes(cfg)
	if err != nil {
		s.closeScopes()
		return nil, err
	}
	s.uploads = lifecycle.NewTasks(ctx)
	s.fetcher = startFetcher(ctx, s.bucket, s.read, s.step, func(err error) { s.Warn("cannot download", err) })
	return s, nil
}

func (s *Session) openScopes(cfg Config) (err error) {
	l := label{Tenant: cfg.Tenant, Tool: cfg.Grant.Tool, Owner: cfg.Grant.Owner, Repo: cfg.Repo}
	for _, readable := range cfg.Grant.Read {
		if len(readable.PublicKey) != ed25519.PublicKeySize {
			return errors.New("the coordinator sent an unknown kind of key")
		}
		opened, err := openScope(cfg.Dir, readable, l)
		if err != nil {
			return err
		}
		s.read = append(s.read, opened)
	}
	if len(cfg.Grant.Seed) == ed25519.SeedSize {
		s.private = ed25519.NewKeyFromSeed(cfg.Grant.Seed)
		s.write, err = openScope(cfg.Dir, cfg.Grant.Write, l)
	}
	return err
}

func (s *Session) closeScopes() {
	for _, opened := range s.read {
		_ = opened.lock.Close()
	}
	if s.write != nil {
		_ = s.write.lock.Close()
	}
}

// Close abandons all transfers.
func (s *Session) Close() {
	s.fetcher.stop()
	_ = s.uploads.Stop() // Finish reports failures
	s.closeScopes()
}

// Warn keeps an error for the step's log. It ignores nil, and objects that retention has deleted.
func (s *Session) Warn(what string, err error) {
	if err == nil || isMissing(err) || errors.Is(err, context.Canceled) {
		return
	}
	text := fmt.Sprintf("%s: %v", what, err)
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.warnings) < maxWarnings && !slices.Contains(s.warnings, text) {
		s.warnings = append(s.warnings, text)
	}
}

// Get is Find and Count.
func (s *Session) Get(ctx context.Context, key Key) (Entry, bool) {
	e, ok := s.Find(ctx, key)
	s.Count(e, ok)
	return e, ok
}

// Find returns an entry from the host's disk or the bucket. If ctx ends first, it is a miss.
func (s *Session) Find(ctx context.Context, key Key) (Entry, bool) {
	u, ok := s.onDisk(key)
	if !ok {
		s.fetcher.fetch(ctx, key, func() bool {
			u, ok = s.onDisk(key)
			return ok
		})
	}
	if !ok {
		return Entry{}, false
	}
	return Entry{u.digest, u.size, time.Unix(0, u.written), u.scope.contentPath(key, u.content), u}, true
}

// Count records the answer to a tool's request. A hit becomes part of the step's plan.
func (s *Session) Count(e Entry, hit bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case !hit:
		s.counts.Misses++
	case s.used[e.found.key] == nil: // otherwise the attempt has already read or written it
		s.counts.Hits++
		s.counts.HitBytes += e.Size
		s.track(e.found)
	}
}

// onDisk finds the attempt's own entries by their digests, because it may not be allowed to read the scope that it writes.
func (s *Session) onDisk(key Key) (use, bool) {
	var u use
	s.mu.Lock()
	if s.used[key] != nil {
		u = *s.used[key]
	}
	s.mu.Unlock()
	if u.scope != nil && u.scope.intact(key, u.content) {
		return u, true
	}
	for _, readable := range s.read {
		r, ok := readable.find(key)
		if ok {
			return use{key: key, scope: readable, record: r}, true
		}
	}
	return use{}, false
}

// track records a use, unless there are too many. The caller holds mu.
func (s *Session) track(u use) {
	switch {
	case s.used[u.key] != nil:
		*s.used[u.key] = u
	case len(s.order) < maxUsed:
		s.used[u.key] = &u
		s.order = append(s.order, &u)
	}
}

// errUnchanged stops the write of an entry that the attempt can already read.
var errUnchanged = errors.New("the entry is unchanged")

// Put stores an entry of a size, or -1 if that is unknown. If want is not nil, the content must have that
// digest. A known size beyond the limits returns ErrLimit without reading r.
func (s *Session) Put(key Key, r io.Reader, size int64, want *Digest) error {
	if s.write == nil {
		return nil
	}
	err := s.put(key, r, size, want)
	s.Warn("an entry is not stored", err)
	return err
}

func (s *Session) put(key Key, r io.Reader, size int64, want *Digest) error {
	limit := size
	if size < 0 {
		limit = MaxEntry
	}
	if !s.reserve(limit) {
		return ErrLimit
	}
	old, exists := s.onDisk(key)
	c, err := s.write.writeContent(key, r, limit, func(c content) error {
		switch {
		case c.size > MaxEntry:
			return ErrLimit
		case size >= 0 && c.size != size:
			return io.ErrUnexpectedEOF
		case want != nil && c.digest != *want:
			return errors.New("its content does not match its digest")
		case exists && c.digest == old.digest:
			return errUnchanged
		}
		return nil
	})
	c.written = time.Now().UnixNano()
	if err == nil {
		err = s.write.writeRecord(key, record{content: c})
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.written -= limit
	if errors.Is(err, errUnchanged) {
		s.track(old)
		return nil
	}
	if err != nil {
		return err
	}
	s.written += c.size
	s.track(use{key: key, scope: s.write, record: record{content: c}, own: true})
	if s.pending.add(row{key: key, content: c}) {
		s.startUpload(s.uploads)
	}
	return nil
}

// reserve counts an entry before it arrives, so that concurrent writes cannot pass the limit together.
func (s *Session) reserve(size int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if size > MaxEntry || s.written+size > maxWritten || len(s.order) >= maxUsed {
		return false
	}
	s.written += size
	return true
}
