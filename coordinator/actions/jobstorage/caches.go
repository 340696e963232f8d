package jobstorage

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/actions/jobendpoint"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/caches"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// A cache is one sealed object beside the tenant's native caches, whose retention applies:
//
//	t/TENANT/cache/TRUST-actions.SCOPE-VERSION-ESCAPEDKEY__KEY
//
// SCOPE, which covers the repository and the ref, VERSION and KEY are HMACs. The content starts with the key as the job spelled it.
const (
	maxKey     = 512 // characters, as on GitHub
	maxKeys    = 10
	maxVersion = 256
	// maxKeyInName keeps a name within the 255 bytes of stores that keep objects as files.
	maxKeyInName = caches.MaxActionsKeyInName
	// maxCandidates bounds the objects that are opened to match a key longer than that.
	maxCandidates = 100
	// markUseAfter is the precision with which the last use of a cache is recorded.
	markUseAfter = time.Hour
)

// cacheKey names a cache. Clients derive the version from the cached paths and the compression.
type cacheKey struct{ Key, Version string }

func (k cacheKey) check() error {
	switch {
	case k.Key == "" || utf8.RuneCountInString(k.Key) > maxKey:
		return ci.Errorf(ci.Invalid, "a cache key has 1 to %d characters", maxKey)
	case k.Version == "" || len(k.Version) > maxVersion:
		return ci.Errorf(ci.Invalid, "a cache version has 1 to %d bytes", maxVersion)
	}
	return nil
}

func (k cacheKey) uploadID() int64 { return uploadID("cache", k.Key, k.Version) }

// cachePrefix is the prefix of the caches whose keys start with k.Key. As on GitHub, case does not matter.
func (s session) cachePrefix(k cacheKey) string {
	var name strings.Builder
	for _, c := range []byte(strings.ToLower(k.Key)) {
		if c >= 'a' && c <= 'z' || c >= '0' && c <= '9' || c == '-' {
			name.WriteByte(c)
		} else {
			fmt.Fprintf(&name, "_%02x", c)
		}
	}
	return s.cacheScope() + s.store.digest("version", k.Version) + "-" + name.String()[:min(name.Len(), maxKeyInName)]
}

func (s session) cacheObject(k cacheKey) string {
	return s.cachePrefix(k) + "__" + s.store.digest("key", strings.ToLower(k.Key))
}

func (s session) cacheExists(ctx context.Context, k cacheKey) (bool, error) {
	_, err := s.cfg.Bucket.Stat(ctx, s.cacheObject(k))
	if ci.KindOf(err) == ci.NotFound {
		return false, nil
	}
	return err == nil, err
}

// reserveCache begins the upload of a cache. Its size is 0 if unknown.
func (s session) reserveCache(ctx context.Context, k cacheKey, size int64) (*upload, error) {
	mode := s.Step.Actions.CacheMode
	if !actions.CacheAccessOf(mode).Save { // GitHub's client recognizes the start of this message
		return nil, ci.Errorf(ci.Forbidden, "cache write denied: the job's cache-mode is %s", mode)
	}
	u := &upload{ID: k.uploadID(), Cache: &k}
	if err := cmp.Or(k.check(), s.checkSize(u, size)); err != nil {
		return nil, err
	}
	if exists, err := s.cacheExists(ctx, k); exists || err != nil {
		return nil, cmp.Or(err, ci.Errorf(ci.Conflict, "cache %q already exists, and a cache never changes", k.Key))
	}
	return u, s.begin(ctx, u)
}

// writeCache stores a cache, unless a concurrent job has stored it first.
func (s session) writeCache(ctx context.Context, u *upload, content io.Reader, size int64) error {
	header := append(binary.BigEndian.AppendUint16(nil, uint16(len(u.Cache.Key))), u.Cache.Key...)
	content = io.MultiReader(bytes.NewReader(header), content)
	err := s.store.put(ctx, s.cacheObject(*u.Cache), content, int64(len(header))+size, objectstore.PutOptions{IfNoneMatch: true})
	if ci.KindOf(err) == ci.Conflict {
		return nil
	}
	if err == nil {
		s.label(ctx, s.cacheObject(*u.Cache))
	}
	return err
}

// label names the repository of a cache's scope. After a failure, the cache is listed without one.
func (s session) label(ctx context.Context, cache string) {
	repo := caches.RepoOf(state.LinkOf(s.cfg.View(), s.Run.ForReading()), s.Run.Source.Repo)
	if repo.ID == "" {
		return
	}
	label := repo.Label()
	key := logpath.Caches(s.cfg.Root, s.Run.Tenant) + caches.LabelOf(cache)
	_, _ = s.cfg.Bucket.Put(ctx, key, bytes.NewReader(label), int64(len(label)), objectstore.PutOptions{})
}

// readKey reads the start of a cache's content.
func readKey(content io.Reader) (string, error) {
	var size uint16
	if err := binary.Read(content, binary.BigEndian, &size); err != nil {
		return "", err
	}
	key := make([]byte, size)
	_, err := io.ReadFull(content, key)
	return string(key), err
}

// cacheHit is a cache that matches a key.
type cacheHit struct {
	object objectstore.Object
	key    string
}

func (s session) cacheURL(hit *cacheHit) string {
	return s.blobURL("caches/" + path.Base(hit.object.Key))
}

// findCache returns the best match of the first key that has any, or nil.
func (s session) findCache(ctx context.Context, keys []string, version string) (*cacheHit, error) {
	if len(keys) > maxKeys {
		return nil, ci.Errorf(ci.Invalid, "a lookup has at most %d cache keys", maxKeys)
	}
	for _, scope := range s.readableScopes() {
		for _, key := range keys {
			hit, err := scope.matchCache(ctx, cacheKey{key, version})
			if err != nil {
				return nil, err
			}
			if hit != nil {
				s.markUse(ctx, hit.object)
				return hit, nil
			}
		}
	}
	return nil, nil
}

// matchCache returns the cache with a key, else the newest whose key starts with it, else nil.
func (s session) matchCache(ctx context.Context, k cacheKey) (*cacheHit, error) {
	if err := k.check(); err != nil {
		return nil, err
	}
	all, err := s.list(ctx, s.cachePrefix(k))
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(o objectstore.Object) bool { return strings.HasSuffix(o.Key, jobendpoint.CacheUseSuffix) })
	// Times may have whole seconds. Keys that count up, as BuildKit's do, then still give the newest.
	slices.SortFunc(all, func(a, b objectstore.Object) int {
		return cmp.Or(b.ModTime.Compare(a.ModTime), cmp.Compare(b.Key, a.Key))
	})
	exact := s.cacheObject(k)
	if i := slices.IndexFunc(all, func(o objectstore.Object) bool { return o.Key == exact }); i > 0 {
		all = slices.Concat(all[i:i+1], all[:i], all[i+1:])
	}
	for _, o := range all[:min(len(all), maxCandidates)] {
		start, err := s.cfg.Bucket.Get(ctx, o.Key, 0, 2+maxKey*utf8.UTFMax)
		if ci.KindOf(err) == ci.NotFound { // it has just expired
			continue
		} else if err != nil {
			return nil, err
		}
		key, err := readKey(start)
		_ = start.Close() // it was only read
		matches := strings.HasPrefix(strings.ToLower(key), strings.ToLower(k.Key))
		if err == nil && matches && s.cacheObject(cacheKey{key, k.Version}) == o.Key {
			return &cacheHit{o, key}, nil
		}
	}
	return nil, nil
}

// markUse keeps a cache from expiring. A failure only shortens its life.
func (s session) markUse(ctx context.Context, cache objectstore.Object) {
	if time.Since(cache.ModTime) < markUseAfter {
		return
	}
	mark := cache.Key + jobendpoint.CacheUseSuffix
	if o, err := s.cfg.Bucket.Stat(ctx, mark); err != nil || time.Since(o.ModTime) >= markUseAfter {
		_, _ = s.cfg.Bucket.Put(ctx, mark, strings.NewReader(""), 0, objectstore.PutOptions{})
		s.label(ctx, cache.Key)
	}
}

func (s session) downloadCache(w http.ResponseWriter, r *http.Request) error {
	ctx, name := r.Context(), r.PathValue("name")
	object := logpath.Caches(s.cfg.Root, s.Run.Tenant) + name
	scopes := s.readableScopes()
	i := slices.IndexFunc(scopes, func(scope session) bool {
		rest, inScope := strings.CutPrefix(object, scope.cacheScope())
		return inScope && !strings.ContainsAny(rest, "/.")
	})
	if i < 0 {
		return ci.Errorf(ci.NotFound, "there is no such cache")
	}
	s = scopes[i]
	o, err := s.cfg.Bucket.Stat(ctx, object)
	if ci.KindOf(err) == ci.NotFound {
		return ci.Errorf(ci.NotFound, "there is no such cache")
	} else if err != nil {
		return err
	}
	content, err := s.store.open(ctx, o)
	if err != nil {
		return err
	}
	defer content.Close()
	key, err := readKey(content)
	if err != nil {
		return s.discardDamaged(ctx, o, err)
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	_ = s.discardDamaged(ctx, o, send(w, r, content, o.Size-sealSize-2-int64(len(key)))) // the response has begun
	return nil
}

// discardDamaged deletes a cache if err says that it is damaged, so that a job can save it again. It returns err.
func (s session) discardDamaged(ctx context.Context, o objectstore.Object, err error) error {
	if errors.Is(err, errDamaged) {
		s.cfg.Log.WarnContext(ctx, "deleting a cache with an invalid signature", "key", o.Key, "error", s.cfg.Bucket.Delete(ctx, o.Key))
	}
	return err
}
