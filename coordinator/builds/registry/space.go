package registry

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"strconv"
	"strings"

	"github.com/opencontainers/go-digest"
	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

// The directories of a space. DESIGN.md says what each one holds.
const (
	dirData      = "data/"
	dirUploads   = "uploads/"
	dirBlobs     = "blobs/"
	dirManifests = "manifests/"
	dirTags      = "tags/"
	dirReferrers = "referrers/"
	dirPins      = "pins/"
	dirUses      = "uses/"
	dirClaims    = "claims/"
	dirSweeps    = "sweeps/"
)

// parallelReads bounds the concurrent requests for small objects that one operation makes.
const parallelReads = 8

// space is the part of the bucket that holds a tenant's images, or those of one fork run.
// Its methods take and return keys relative to its prefix.
type space struct {
	*Registry
	tenant *ci.Tenant
	prefix string
	fork   bool
	// transient means that a tag does not keep its image.
	transient bool
}

func (g *Registry) space(t *ci.Tenant, fork ci.RunID) space {
	if fork != "" {
		s := g.forks(t)
		s.prefix += string(fork) + "/"
		return s
	}
	return space{Registry: g, tenant: t, prefix: g.tenantPrefix(t) + "main/"}
}

// forks returns the space that contains the spaces of all fork runs of a tenant.
func (g *Registry) forks(t *ci.Tenant) space {
	return space{Registry: g, tenant: t, prefix: g.tenantPrefix(t) + "forks/", fork: true}
}

// tenantPrefix includes the creation time, so that a later tenant of the same name starts empty.
// It is outside t/TENANT/, where operators' lifecycle rules expire old objects.
func (g *Registry) tenantPrefix(t *ci.Tenant) string {
	return g.cfg.Prefix + "images/" + string(t.ID) + "/" + strconv.FormatInt(t.CreatedAt.UnixMicro(), 10) + "/"
}

// fullName returns a repository's name as users write it.
func (s space) fullName(repo string) string { return string(s.tenant.ID) + "/" + repo }

// A repository is one element of a key, so that no repository's directory contains another's.
func repoKey(repo string) string { return strings.ReplaceAll(repo, "/", "!") + "/" }
func repoOf(key string) string   { return strings.ReplaceAll(key, "!", "/") }

func digestKey(d digest.Digest) string  { return strings.Replace(string(d), ":", "-", 1) }
func digestOf(key string) digest.Digest { return digest.Digest(strings.Replace(key, "-", ":", 1)) }

// read returns a small object, or ci.NotFound.
func (s space) read(ctx context.Context, key string) ([]byte, error) {
	r, err := s.cfg.Bucket.Get(ctx, s.prefix+key, 0, -1)
	if notFound(err) {
		return nil, err
	}
	if err != nil {
		return nil, storeError(err)
	}
	defer r.Close()
	data, err := io.ReadAll(r)
	return data, storeError(err)
}

func (s space) readJSON(ctx context.Context, key string, value any) error {
	data, err := s.read(ctx, key)
	if err != nil {
		return err
	}
	return s.decode(key, data, value)
}

func (s space) decode(key string, data []byte, value any) error {
	if err := json.Unmarshal(data, value); err != nil {
		return ci.Errorf(ci.Internal, "the registry's object %s is corrupt: %w", s.prefix+key, err)
	}
	return nil
}

func (s space) write(ctx context.Context, key string, data []byte) error {
	_, err := s.cfg.Bucket.Put(ctx, s.prefix+key, bytes.NewReader(data), int64(len(data)), objectstore.PutOptions{})
	return storeError(err)
}

func (s space) writeJSON(ctx context.Context, key string, value any) error {
	data, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return s.write(ctx, key, data)
}

// create writes an object unless it exists. It reports whether the object now holds data.
func (s space) create(ctx context.Context, key string, data []byte) (bool, error) {
	_, err := s.cfg.Bucket.Put(ctx, s.prefix+key, bytes.NewReader(data), int64(len(data)), objectstore.PutOptions{IfNoneMatch: true})
	if err == nil || ci.KindOf(err) != ci.Conflict {
		return err == nil, storeError(err)
	}
	// A retried request conflicts with its own first try.
	stored, err := s.read(ctx, key)
	return err == nil && bytes.Equal(stored, data), err
}

func (s space) delete(ctx context.Context, keys ...string) error {
	full := make([]string, len(keys))
	for i, key := range keys {
		full[i] = s.prefix + key
	}
	return storeError(s.cfg.Bucket.Delete(ctx, full...))
}

// discard deletes objects also after the request has ended. Garbage collection removes what it leaves.
func (s space) discard(ctx context.Context, keys ...string) {
	ctx, cancel := detached(ctx)
	defer cancel()
	if err := s.delete(ctx, keys...); err != nil {
		s.cfg.Log.WarnContext(ctx, "cannot delete temporary registry objects", "tenant", s.tenant.ID, "error", err)
	}
}

// list returns all objects below a directory.
func (s space) list(ctx context.Context, dir string) ([]objectstore.Object, error) {
	var all []objectstore.Object
	for after := ""; ; {
		page, err := s.cfg.Bucket.List(ctx, s.prefix+dir, after)
		if err != nil {
			return nil, storeError(err)
		}
		for _, o := range page {
			after, o.Key = o.Key, strings.TrimPrefix(o.Key, s.prefix)
			if o.Key != "" && !strings.HasSuffix(o.Key, "/") { // copy tools add directory markers
				all = append(all, o)
			}
		}
		if len(page) < objectstore.ListPage {
			return all, nil
		}
	}
}

// readAll reads the listed objects of a directory concurrently, and omits those that were deleted meanwhile.
func readAll[T any](
	ctx context.Context, objects []objectstore.Object, read func(context.Context, objectstore.Object) (T, error),
) ([]T, error) {
	values, found := make([]T, len(objects)), make([]bool, len(objects))
	err := forEach(ctx, len(objects), func(ctx context.Context, i int) (err error) {
		values[i], err = read(ctx, objects[i])
		found[i] = err == nil
		if notFound(err) {
			return nil
		}
		return err
	})
	kept := values[:0]
	for i, value := range values {
		if found[i] {
			kept = append(kept, value)
		}
	}
	return kept, err
}

func forEach(ctx context.Context, n int, do func(context.Context, int) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelReads)
	for i := range n {
		group.Go(func() error { return do(ctx, i) })
	}
	return group.Wait()
}
