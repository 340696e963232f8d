package registry

import (
	"bytes"
	"context"
	"encoding/json"

	"github.com/opencontainers/go-digest"
	oci "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/platform"
)

// Platforms returns those of a tenant's image, which has a digest. It returns none for an image of another registry, for
// one that does not exist, and for one that does not name them.
func (g *Registry) Platforms(ctx context.Context, t *ci.Tenant, name string) ([]string, error) {
	tenant, rest, _ := ci.ClusterImage(g.Canonical(t.ID, name))
	repo, ref, invalid := parseImage(rest)
	if tenant != t.ID || invalid != nil || ref.digest == "" {
		return nil, nil //nolint:nilerr // an invalid name is no image of this registry
	}
	p := repository{space: g.space(t, ""), repo: repo}
	names, err := p.platforms(ctx, ref.digest)
	return platform.List(names), ignoreNotFound(err)
}

func (p repository) platforms(ctx context.Context, d digest.Digest) (names []string, _ error) {
	_, body, err := p.manifest(ctx, p.repo, d)
	if err != nil {
		return nil, err
	}
	var m struct {
		Config    *oci.Descriptor
		Manifests []oci.Descriptor
	}
	_ = json.Unmarshal(body, &m) // parseManifest has accepted it
	if m.Config != nil {
		return p.platformOfConfig(ctx, m.Config.Digest)
	}
	for _, entry := range m.Manifests {
		if entry.Platform == nil { // it may be for any platform
			return nil, nil
		}
		names = append(names, entry.Platform.OS+"/"+entry.Platform.Architecture)
	}
	return names, nil
}

func (p repository) platformOfConfig(ctx context.Context, d digest.Digest) ([]string, error) {
	blob, err := p.blob(ctx, d)
	if err != nil || blob.Size > maxManifest {
		return nil, err
	}
	var data bytes.Buffer
	err = p.copyParts(ctx, &data, blob.parts(0, blob.Size), func() {})
	if err != nil {
		return nil, err
	}
	var config oci.Platform
	_ = json.Unmarshal(data.Bytes(), &config) // the configuration of an artifact need not be JSON
	return []string{config.OS + "/" + config.Architecture}, nil
}
