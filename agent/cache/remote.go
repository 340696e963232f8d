package cache

import (
	"bytes"
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/internal/runs/caches"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/logpath"
	"github.com/slipway-ci/slipway/shared/objectstore"
)

const (
	// maxRemote limits the uncompressed size of a cache in the bucket.
	maxRemote = 20 << 30
	// maxKeyInName limits how much of the escaped key an object's name contains.
	maxKeyInName = caches.MaxKeyInName
	// refreshAfter is the age at which an unchanged cache is uploaded again. The bucket records
	// no reads, and coordinators delete by age.
	refreshAfter = 24 * time.Hour
	// lookupTimeout and stallTimeout keep an unavailable bucket from holding up a step.
	lookupTimeout = 15 * time.Second
	stallTimeout  = 2 * time.Minute
)

// remote is the place of one scope's caches in the bucket:
//
//	t/<tenant>/cache/<trust>-<HMAC of the scope>-<escaped key>__<HMAC of the key>[-<generation>].tar.zst
//
// Names and signatures derive from the request's seed, which differs for each tenant and trust
// level. Bucket credentials alone are therefore not enough to forge a cache.
type remote struct {
	bucket objectstore.Bucket
	seed   []byte
	prefix string
	spec   ci.CacheSpec
	repo   caches.Repo
	label  string // the object that names repo

	generation int64
	removals   []ci.CacheRemoval
}

// remoteOf returns nil without a bucket.
func (m *Manager) remoteOf(req Request, spec ci.CacheSpec) *remote {
	if m.cfg.Bucket == nil {
		return nil
	}
	scope := scopeOf(req, spec)
	r := &remote{
		bucket: m.cfg.Bucket, seed: req.Seed, spec: spec, repo: caches.Repo{ID: caches.RepoInScope(scope)},
		generation: generationOf(req, scope, spec.Key), removals: reaching(req.Removals, scope),
	}
	dir := logpath.Caches(req.Root, req.Tenant)
	r.prefix = dir + req.Trust.String() + "-" + r.digest("scope", scope) + "-"
	r.label = dir + caches.LabelOf(r.object())
	return r
}

func (r *remote) mac(purpose, text string) hash.Hash {
	mac := hmac.New(sha256.New, r.seed)
	fmt.Fprintf(mac, "remote %s %d:%s", purpose, len(text), text)
	return mac
}

func (r *remote) digest(purpose, text string) string {
	return hex.EncodeToString(r.mac(purpose, text).Sum(nil)[:12])
}

// signer binds an archive to its name, so that it is invalid under another key or scope.
func (r *remote) signer(object string) hash.Hash { return r.mac("archive", filepath.Base(object)) }

// object returns the name of the cache's own key.
func (r *remote) object() string {
	key := escapeKey(r.spec.Key)
	return r.prefix + key[:min(len(key), maxKeyInName)] + "__" + r.digest("key", r.spec.Key) + caches.GenerationSuffix(r.generation) + ".tar.zst"
}

// outdated reports whether an object is a copy of a removed cache.
func (r *remote) outdated(object string) bool {
	o, ok := caches.ParseObject(object)
	return ok && object != r.object() && o.Outdated(r.removals)
}

func (r *remote) limit() int64 { return min(cmp.Or(r.spec.MaxSize, maxRemote), maxRemote) }

// escapeKey preserves prefixes, so that a listing finds the matches of a restore prefix.
func escapeKey(key string) string {
	var b strings.Builder
	for _, c := range []byte(key) {
		if c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '-' || c == '.' {
			b.WriteByte(c)
		} else {
			fmt.Fprintf(&b, "_%02x", c)
		}
	}
	return b.String()
}

// find returns the object of the cache's key, else the newest match of the first restore prefix
// that has one. Its Key is empty if there is none.
func (r *remote) find(ctx context.Context, now time.Time) (objectstore.Object, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	prefixes := []string{r.object()}
	for _, p := range r.spec.Restore {
		if p = escapeKey(p); len(p) <= maxKeyInName {
			prefixes = append(prefixes, r.prefix+p)
		}
	}
	var best objectstore.Object
	for _, prefix := range prefixes {
		for after, more := "", true; more; {
			page, err := r.bucket.List(ctx, prefix, after)
			if err != nil {
				return objectstore.Object{}, err
			}
			for _, o := range page {
				after = o.Key
				expired := r.spec.TTL > 0 && now.Sub(o.ModTime) > r.spec.TTL
				if o.ModTime.After(best.ModTime) && !expired && !r.outdated(o.Key) {
					best = o
				}
			}
			more = len(page) == objectstore.ListPage
		}
		if best.Key != "" {
			break
		}
	}
	return best, nil
}

// fill creates the data directory of a new volume from the best source: the key in the bucket,
// a prefix match on this host, or a prefix match in the bucket. It returns false if there is none,
// and notes in rec how the volume relates to its archive. A bucket failure is only a warning.
func (m *Manager) fill(ctx context.Context, req Request, v *volume, data string, rec *record, tell func(string)) (bool, error) {
	r := v.remote
	if r == nil || m.originalOf(req, v) != nil {
		return m.restore(ctx, req, v, data, tell)
	}
	warn := func(err error) {
		tell(fmt.Sprintf("warning: cannot restore the cache %q from the bucket: %v", v.spec.Key, err))
	}
	found, err := r.find(ctx, m.cfg.Now())
	if err != nil && ctx.Err() == nil {
		warn(err)
		rec.Unrestored = true
	}
	exact := found.Key == r.object()
	if !exact {
		if filled, restoreErr := m.restore(ctx, req, v, data, tell); filled || restoreErr != nil || found.Key == "" {
			if !filled && restoreErr == nil && err == nil {
				tell(fmt.Sprintf("cache %q is not in the bucket", v.spec.Key))
			}
			return filled, cmp.Or(restoreErr, ctx.Err())
		}
	}
	begun := m.cfg.Now()
	size, err := m.download(ctx, r, found, data)
	if err != nil {
		if failed := cmp.Or(ctx.Err(), m.cfg.RemoveAll(data)); failed != nil {
			return false, failed
		}
		warn(err)
		rec.Unrestored = ci.KindOf(err) == ci.Unavailable // a damaged archive should be replaced
		return m.restore(ctx, req, v, data, tell)
	}
	from := "a restore prefix in the bucket"
	if exact {
		from = "the bucket"
		if s, err := summarize(ctx, data); err == nil { // else the cache is uploaded again
			rec.Synced = s.fingerprint
		}
	}
	tell(fmt.Sprintf("cache %q restored from %s: %s in %.1f s", v.spec.Key, from, sizeText(size), m.cfg.Now().Sub(begun).Seconds()))
	return true, nil
}

// makeData creates an empty data directory that any image's user can write.
func makeData(data string) error {
	if err := os.Mkdir(data, 0o777); err != nil {
		return err
	}
	return os.Chmod(data, 0o777)
}

// Save uploads the attempt's remote caches that differ from their copy in the bucket. Call it
// after the step has passed and before Release. Failures are reported to tell as warnings.
func (m *Manager) Save(ctx context.Context, attempt ci.AttemptID, tell func(string)) {
	m.MarkPassed(attempt)
	m.mu.Lock()
	volumes := slices.Clone(m.held[attempt])
	m.mu.Unlock()
	for _, v := range volumes {
		if v.remote == nil {
			continue
		}
		err := m.save(ctx, v, tell)
		switch {
		case errors.Is(err, errBeingWritten):
			tell(fmt.Sprintf("cache %q is not saved yet: %v, and saves it if it passes", v.spec.Key, errBeingWritten))
		case err != nil && ctx.Err() == nil:
			tell(fmt.Sprintf("warning: cannot save the cache %q to the bucket: %v", v.spec.Key, err))
		}
	}
}

func (m *Manager) save(ctx context.Context, v *volume, tell func(string)) error {
	saving := v.dir + ".save" // steps that finish together upload once
	if err := m.enter(ctx, saving, func() {}); err != nil {
		return err
	}
	defer m.leave(saving)
	data, begun := filepath.Join(v.dir, "data"), m.cfg.Now()
	if err := m.takeOver(ctx, v, data); err != nil {
		return err
	}
	check := m.watchWriters(v.dir)
	s, err := summarize(ctx, data)
	if err != nil {
		return err
	}
	rec, err := readRecord(v.dir)
	if err != nil {
		return err
	}
	if s.entries == 0 && rec.Synced == "" {
		return nil
	}
	if rec.outdatedBy(m.removalsOf(rec.Tenant)) {
		tell(fmt.Sprintf("cache %q is not saved: it was removed while the step ran", v.spec.Key))
		return nil
	}
	if rec.Interruptions > 0 && rec.Synced != s.fingerprint {
		tell(fmt.Sprintf("cache %q is not saved: another step was interrupted while it used the cache", v.spec.Key))
		return nil
	}
	// This lookup also finds an unavailable bucket sooner than the upload would.
	exists, fresh, err := v.remote.lookUp(ctx, begun)
	if err != nil || fresh && rec.Synced == s.fingerprint {
		return err
	}
	if exists && rec.Unrestored && rec.Synced == "" {
		tell(fmt.Sprintf("cache %q is not saved: it would replace an archive that this host could not restore", v.spec.Key))
		return m.update(v.dir, func(r *record) { r.Superseded = true })
	}
	if err := (&budget{limit: v.remote.limit(), entries: s.entries - 1}).take(s.bytes); err != nil {
		return err
	}
	if err := v.remote.upload(ctx, data, check); err != nil {
		return err
	}
	tell(fmt.Sprintf("cache %q saved to the bucket: %s in %.1f s", v.spec.Key, sizeText(s.bytes), m.cfg.Now().Sub(begun).Seconds()))
	return m.update(v.dir, func(r *record) { r.Synced = s.fingerprint })
}

// takeOver makes a volume readable for the agent, unless that would take it from a running step.
func (m *Manager) takeOver(ctx context.Context, v *volume, data string) error {
	if m.cfg.TakeOver == nil {
		return nil
	}
	making := v.dir + ".new" // a step that starts meanwhile waits here
	if err := m.enter(ctx, making, func() {}); err != nil {
		return err
	}
	defer m.leave(making)
	m.mu.Lock()
	alone := m.counts[v.dir] == 1
	m.mu.Unlock()
	if !alone {
		return nil
	}
	if err := m.cfg.TakeOver(ctx, data); err != nil {
		return err
	}
	// A new change time makes the runtime open the files again for the next step's user.
	return os.Chtimes(data, time.Time{}, m.cfg.Now())
}

// lookUp reports whether the cache's object exists, and whether it is too new for a refresh.
func (r *remote) lookUp(ctx context.Context, now time.Time) (exists, fresh bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	o, err := r.bucket.Stat(ctx, r.object())
	// S3 can answer 403 for a missing key when the caller may not list the entire bucket.
	// If access is really denied, the upload reports it.
	if kind := ci.KindOf(err); kind == ci.NotFound || kind == ci.Forbidden {
		return false, false, nil
	}
	if err != nil {
		return false, false, err
	}
	return true, now.Sub(o.ModTime) < min(refreshAfter, cmp.Or(r.spec.TTL/2, refreshAfter)), nil
}

// upload replaces the archive only if check passes both before and after the files are read.
func (r *remote) upload(ctx context.Context, data string, check func(context.Context) error) error {
	if err := check(ctx); err != nil {
		return err
	}
	ctx, watch := watchStalls(ctx)
	defer watch.stop()
	pr, pw := io.Pipe()
	var packing errgroup.Group
	packing.Go(func() error {
		err := pack(ctx, io.MultiWriter(pw, watch), data, r.signer(r.object()), r.limit())
		err = cmp.Or(check(ctx), err)
		pw.CloseWithError(err)
		return err
	})
	_, err := r.bucket.Put(ctx, r.object(), pr, -1, objectstore.PutOptions{ContentType: "application/zstd"})
	_ = pr.Close() // ends the packer after a failed upload
	if packErr := packing.Wait(); packErr != nil && !errors.Is(packErr, io.ErrClosedPipe) {
		err = packErr
	}
	if err == nil && r.repo.ID != "" {
		label := r.repo.Label()
		_, err = r.bucket.Put(ctx, r.label, bytes.NewReader(label), int64(len(label)), objectstore.PutOptions{})
	}
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

// stallWatch cancels a transfer when nothing is written to it for stallTimeout.
type stallWatch struct {
	timer  *time.Timer
	cancel context.CancelCauseFunc
}

func watchStalls(ctx context.Context) (context.Context, stallWatch) {
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(stallTimeout, func() { cancel(fmt.Errorf("the transfer made no progress for %s", stallTimeout)) })
	return ctx, stallWatch{timer, cancel}
}

func (w stallWatch) Write(p []byte) (int, error) {
	w.timer.Reset(stallTimeout)
	return len(p), nil
}

func (w stallWatch) stop() {
	w.timer.Stop()
	w.cancel(nil)
}
