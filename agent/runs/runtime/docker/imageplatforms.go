package docker

import (
	"context"
	"strings"
	"time"

	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/registry"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/fleet/platform"
)

// platformsWait is short because a deployment can do without the answer.
const platformsWait = 5 * time.Second

// ImagePlatforms returns the digest and the platforms of a service's image, which need not run on this host. It reads
// the fields of the spec that ResolveImage reads. Both results are empty if the image's registry does not answer.
func (r *Runtime) ImagePlatforms(ctx context.Context, s runtime.Spec) (digest string, platforms []string) {
	if strings.HasPrefix(s.Image, "sha256:") { // it is in no registry
		local, _ := r.inspect(ctx, s.Image)
		return local.id, platform.List([]string{local.platform})
	}
	named, err := reference.ParseNormalizedNamed(s.Image)
	_, inCluster := clusterName(s, s.Image)
	if err != nil || inCluster { // the coordinators read their own registry
		return "", nil
	}
	ctx, cancel := context.WithTimeout(ctx, platformsWait)
	defer cancel()
	remote, err := r.api().DistributionInspect(ctx, s.Image, loginFor(ctx, s, reference.Domain(named)).encoded)
	if err != nil {
		return "", nil
	}
	return reference.FamiliarName(named) + "@" + remote.Descriptor.Digest.String(), platformsOf(remote)
}

func platformsOf(remote registry.DistributionInspect) []string {
	var names []string
	for _, p := range remote.Platforms {
		names = append(names, p.OS+"/"+p.Architecture)
	}
	return platform.List(names)
}
