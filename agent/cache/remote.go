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
	// warmTimeout replaces lookupTimeout for a step that has a copy, and nothing new to upload.
	warmTimeout = 3 * time.Second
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

	handoffs  string // the prefix of their names
	run       ci.RunID
	step      string
	needs     []string
	dependent bool // the step follows others of its run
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
		run: req.Run, step: req.Step, needs: req.Needs, dependent: len(req.Needs) > 0 || req.Finally,
	}
	dir := logpath.Caches(req.Root, req.Tenant)
	r.prefix = dir + req.Trust.String() + "-" + r.digest("scope", scope) + "-"
	r.handoffs = dir + "handoffs/" + req.Trust.String() + "-"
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
				if o.ModTime.After(best.ModTime) && !r.expired(o, now) && !r.outdated(o.Key) {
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

func (r *remote) expired(o objectstore.Object, now time.Time) bool {
	return r.spec.TTL > 0 && now.Sub(o.ModTime) > r.spec.TTL
}

// outranks reports whether a prefix match on the host is a better source than what find has returned.
func (r *remote) outranks(local record, archive objectstore.Object, h handoff) bool {
	if archive.Key == "" {
		return true
	}
	if archive.Key == r.object() {
		return false
	}
	onHost := slices.IndexFunc(r.spec.Restore, func(p string) bool { return strings.HasPrefix(local.Key, p) })
	inBucket := slices.IndexFunc(r.spec.Restore, func(p string) bool { return strings.HasPrefix(archive.Key, r.prefix+escapeKey(p)) })
	if onHost != inBucket {
		return onHost < inBucket
	}
	return local.ETag == archive.ETag || !r.prefersArchive(local, h)
}

// fill creates the data directory of a new volume from the best source: the key in the bucket, or a match
// of the first prefix that has one on this host or in the bucket. It returns false if there is none,
// and notes in rec how the volume relates to its archive. A bucket failure is only a warning.
func (m *Manager) fill(ctx context.Context, req Request, v *volume, data string, rec *record, tell func(string)) (bool, error) {
	r := v.remote
	local := m.matches(req.Tenant, v.scope, v.spec.Restore)
	if r == nil || m.originalOf(req, v) != nil {
		return m.restore(ctx, req, v, local, data, tell)
	}
	warn := func(err error) {
		tell(fmt.Sprintf("warning: cannot restore the cache %q from the bucket: %v", v.spec.Key, err))
	}
	archive, err := r.find(ctx, m.cfg.Now())
	if err != nil && ctx.Err() == nil {
		warn(err)
		rec.Unrestored = true
	}
	var h handoff
	if archive.Key != "" {
		h, err = r.readHandoff(ctx, archive.Key)
		if err != nil {
			h.ETag = archive.ETag // the archive may be this run's
		}
	}
	better := slices.DeleteFunc(slices.Clone(local), func(f found) bool { return !r.outranks(f.record, archive, h) })
	filled, err := m.restore(ctx, req, v, better, data, tell)
	err = cmp.Or(err, ctx.Err())
	if filled || err != nil {
		return filled, err
	}
	if archive.Key == "" {
		if !rec.Unrestored {
			tell(fmt.Sprintf("cache %q is not in the bucket", v.spec.Key))
		}
		return false, nil
	}
	r.warnIfReplaced(h, archive, tell)
	err = m.restoreArchive(ctx, r, archive, data, rec, tell)
	if err != nil {
		if failed := cmp.Or(ctx.Err(), m.cfg.RemoveAll(data)); failed != nil {
			return false, failed
		}
		warn(err)
		rec.Unrestored = isUnavailable(err) // a damaged archive should be replaced
		return m.restore(ctx, req, v, local, data, tell)
	}
	return true, nil
}

// restoreArchive downloads an archive to data, and notes in rec if it is that of the cache's own key.
func (m *Manager) restoreArchive(ctx context.Context, r *remote, archive objectstore.Object, data string, rec *record, tell func(string)) error {
	begun := m.cfg.Now()
	size, err := m.download(ctx, r, &archive, data)
	if err != nil {
		return err
	}
	from := "a restore prefix in the bucket"
	if archive.Key == r.object() {
		from = "the bucket"
		rec.Synced = fingerprintOf(ctx, data)
		rec.ETag = archive.ETag
	}
	tell(fmt.Sprintf("cache %q restored from %s: %s in %.1f s", r.spec.Key, from, sizeText(size), m.cfg.Now().Sub(begun).Seconds()))
	return nil
}

// fingerprintOf returns "" for an unreadable volume, which then counts as changed.
func fingerprintOf(ctx context.Context, data string) string {
	s, err := summarize(ctx, data)
	if err != nil {
		return ""
	}
	return s.fingerprint
}

// makeData creates an empty data directory that any image's user can write.
func makeData(data string) error {
	if err := os.Mkdir(data, 0o777); err != nil {
		return err
	}
	return os.Chmod(data, 0o777)
}

// lookUp returns the archive of the cache's key. Its Key is empty if there is none.
func (r *remote) lookUp(ctx context.Context, timeout time.Duration) (objectstore.Object, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	o, err := r.bucket.Stat(ctx, r.object())
	if isMissing(err) {
		return objectstore.Object{}, nil
	}
	return o, err
}

// isMissing includes 403, which S3 can answer for a missing key when the caller may not list the entire bucket.
// If access is really denied, the upload reports it.
func isMissing(err error) bool {
	kind := ci.KindOf(err)
	return kind == ci.NotFound || kind == ci.Forbidden
}

func isUnavailable(err error) bool { return ci.KindOf(err) == ci.Unavailable }

// upload replaces the archive only if check passes both before and after the files are read. It returns the ETag.
func (r *remote) upload(ctx context.Context, data string, createOnly bool, check func(context.Context) error) (string, error) {
	if err := check(ctx); err != nil {
		return "", err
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
	etag, err := r.bucket.Put(ctx, r.object(), pr, -1, objectstore.PutOptions{ContentType: "application/zstd", IfNoneMatch: createOnly})
	_ = pr.Close() // ends the packer after a failed upload
	if packErr := packing.Wait(); packErr != nil && !errors.Is(packErr, io.ErrClosedPipe) {
		err = packErr
	}
	if err == nil && r.repo.ID != "" {
		label := r.repo.Label()
		_, err = r.bucket.Put(ctx, r.label, bytes.NewReader(label), int64(len(label)), objectstore.PutOptions{})
	}
	if err != nil {
		return "", cmp.Or(context.Cause(ctx), err)
	}
	return etag, nil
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
