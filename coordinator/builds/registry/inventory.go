package registry

import (
	"context"
	"crypto/md5"
	"fmt"
	"path"
	"strings"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

// image identifies a manifest.
type image struct {
	repo   string
	digest digest.Digest
}

// entry is a stored manifest without its text.
type entry struct {
	image
	origin origin
	doc    document
	size   int64
}

type blobEntry struct {
	digest  digest.Digest
	content content
}

// inventory is what a space contains.
type inventory struct {
	uses, pins []mark
	claimed    map[digest.Digest]bool
	manifests  map[image]*entry
	tags       []tag
	// stale lists the claims and sweeps that a stopped coordinator has left.
	stale []string

	// Only garbage collection loads the rest.
	blobs     []blobEntry
	uploads   []objectstore.Object // of dirUploads and dirData
	referrers []objectstore.Object
}

// inventory reads claims and marks before manifests. A push withdraws them only after it has
// written its manifest, so the result has one or the other.
func (s space) inventory(ctx context.Context) (inv *inventory, err error) {
	inv = &inventory{claimed: map[digest.Digest]bool{}}
	if inv.uses, err = s.marks(ctx, dirUses); err != nil {
		return nil, err
	}
	for _, dir := range []string{dirClaims, dirSweeps} {
		objects, err := s.list(ctx, dir)
		if err != nil {
			return nil, err
		}
		for _, o := range objects {
			var a announcement
			if time.Since(o.ModTime) > gracePeriod {
				inv.stale = append(inv.stale, o.Key)
			} else if dir == dirClaims {
				if err := s.readJSON(ctx, o.Key, &a); err != nil && !notFound(err) {
					return nil, err
				}
			}
			for _, d := range a.Digests {
				inv.claimed[d] = true
			}
		}
	}
	if inv.pins, err = s.marks(ctx, dirPins); err != nil {
		return nil, err
	}
	inv.manifests, inv.tags, err = s.images(ctx, "")
	return inv, err
}

// images returns the manifests and tags of a repository, or of all if repo is empty.
func (s space) images(ctx context.Context, repo string) (map[image]*entry, []tag, error) {
	if repo != "" {
		repo = repoKey(repo)
	}
	entries, err := loadCached(ctx, s, dirManifests+repo, func(ctx context.Context, key string) (*entry, int, error) {
		e := &entry{image: image{repoOf(path.Base(path.Dir(key))), digestOf(path.Base(key))}}
		o, body, err := s.manifest(ctx, e.repo, e.digest)
		if err != nil {
			return nil, 0, err
		}
		if e.doc, err = parseManifest(o.MediaType, body); err != nil {
			return nil, 0, ci.Errorf(ci.Internal, "the registry's object %s is corrupt: %s", s.prefix+key, err.Error())
		}
		e.origin, e.size, e.doc.annotations, e.doc.artifactType = o, int64(len(body)), nil, ""
		return e, 512 + 128*(len(e.doc.blobs)+len(e.doc.children)), nil
	})
	if err != nil {
		return nil, nil, err
	}
	manifests := make(map[image]*entry, len(entries))
	for _, e := range entries {
		manifests[e.image] = e
	}
	objects, err := s.list(ctx, dirTags+repo)
	if err != nil {
		return nil, nil, err
	}
	// Tags move, so they are not cached. Most buckets list the MD5 of an object as its ETag, which then identifies a tag's digest.
	byETag := make(map[string]digest.Digest, len(entries))
	for _, e := range entries {
		byETag[fmt.Sprintf("%x", md5.Sum([]byte(e.digest)))] = e.digest
	}
	tags, err := readAll(ctx, objects, func(ctx context.Context, o objectstore.Object) (tag, error) {
		t, _ := parseTagKey(o.Key)
		t.digest = byETag[strings.Trim(o.ETag, `"`)]
		if t.digest != "" {
			return t, nil
		}
		data, err := s.read(ctx, o.Key)
		t.digest = digest.Digest(data)
		return t, err
	})
	return manifests, tags, err
}

// loadStorage adds the blobs and their parts. It lists parts before records, so that the parts of a
// blob that is being committed either have a record or look like a recent upload.
func (s space) loadStorage(ctx context.Context, inv *inventory) (err error) {
	for _, dir := range []string{dirData, dirUploads} {
		objects, err := s.list(ctx, dir)
		if err != nil {
			return err
		}
		inv.uploads = append(inv.uploads, objects...)
	}
	inv.blobs, err = loadCached(ctx, s, dirBlobs, func(ctx context.Context, key string) (blobEntry, int, error) {
		b := blobEntry{digest: digestOf(path.Base(key))}
		err := s.readJSON(ctx, key, &b.content)
		return b, 256 + 64*len(b.content.Segments), err
	})
	if err != nil {
		return err
	}
	inv.referrers, err = s.list(ctx, dirReferrers)
	return err
}

// loadCached parses the objects of a directory. Load also returns the memory that its value takes.
func loadCached[T any](ctx context.Context, s space, dir string, load func(context.Context, string) (T, int, error)) ([]T, error) {
	objects, err := s.list(ctx, dir)
	if err != nil {
		return nil, err
	}
	return readAll(ctx, objects, func(ctx context.Context, o objectstore.Object) (T, error) {
		version := s.prefix + o.Key + o.ETag
		cached, _ := s.records.Get(version)
		if value, ok := cached.(T); ok {
			return value, nil
		}
		value, size, err := load(ctx, o.Key)
		if err == nil && o.ETag != "" {
			s.records.Offer(version, value, cacheEntryBytes+len(version)+size)
		}
		return value, err
	})
}
