package logs

import (
	"context"
	"time"

	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// Every page of a directory download needs the manifest, so the latest few are cached.
const maxManifests = 4

type manifestKey struct{ object, digest string }

// Manifest returns the manifest of an attempt's artifacts, verified against digest. The caller
// must not modify it. The error is ci.NotFound if the attempt has none.
func (r *Reader) Manifest(ctx context.Context, p logpath.Path, digest string) (*logpath.Manifest, error) {
	key := manifestKey{p.Manifest(), digest}
	if m, ok := r.manifests.Get(key); ok {
		return m, nil
	}
	body, err := r.cfg.Bucket.Get(ctx, key.object, 0, -1)
	if err != nil {
		return nil, err
	}
	defer func() { _ = body.Close() }()
	m, err := logpath.ReadManifest(body, digest)
	if err != nil {
		return nil, err
	}
	r.manifests.Put(key, m, 1)
	return m, nil
}

// PresignArtifact is ArtifactURL without the check that the object exists, for long lists.
func (r *Reader) PresignArtifact(ctx context.Context, p logpath.Path, name string, ttl time.Duration) (string, error) {
	return r.cfg.Bucket.URL(ctx, p.Artifact(name), ttl)
}
