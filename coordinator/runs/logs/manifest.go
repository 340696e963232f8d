package logs

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// Every page of a directory download needs the manifest, so the latest few are cached.
const maxManifests = 4

type manifestCache struct {
	mu      sync.Mutex
	entries []cachedManifest // oldest first
}

type cachedManifest struct {
	key, digest string
	manifest    *logpath.Manifest
}

// Manifest returns the manifest of an attempt's artifacts, verified against digest. The caller
// must not modify it. The error is ci.NotFound if the attempt has none.
func (r *Reader) Manifest(ctx context.Context, p logpath.Path, digest string) (*logpath.Manifest, error) {
	c, key := &r.manifests, p.Manifest()
	c.mu.Lock()
	cached := c.entries
	c.mu.Unlock()
	for _, e := range cached {
		if e.key == key && e.digest == digest {
			return e.manifest, nil
		}
	}
	body, err := r.cfg.Bucket.Get(ctx, key, 0, -1)
	if err != nil {
		return nil, err
	}
	defer func() { _ = body.Close() }()
	m, err := logpath.ReadManifest(body, digest)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.entries = slices.Concat(c.entries[max(0, len(c.entries)+1-maxManifests):], []cachedManifest{{key, digest, m}})
	return m, nil
}

// PresignArtifact is ArtifactURL without the check that the object exists, for long lists.
func (r *Reader) PresignArtifact(ctx context.Context, p logpath.Path, name string, ttl time.Duration) (string, error) {
	return r.cfg.Bucket.URL(ctx, p.Artifact(name), ttl)
}
