package builder

import (
	"context"
	"fmt"
	"strings"

	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/slipway-ci/slipway/shared/ci"
)

// checkBasePlatform refuses a stage whose base is for another platform than the build. BuildKit would accept that
// base, and label its files with the build's platform. digest is the result of resolve.
func (b *builder) checkBasePlatform(ctx context.Context, use baseUse, digest string) error {
	if b.job.Build.Platform == "" || use.foreign || use.at.Keyword != "FROM" {
		return nil
	}
	arch, err := b.baseArch(ctx, use.base, digest)
	if err != nil {
		return fmt.Errorf("cannot read the platform of %s: %w", use.written, err)
	}
	if arch == "" || arch == b.arch() {
		return nil
	}
	return fmt.Errorf("%s is an image for linux/%s; use a base image that has %s, or name the platform with FROM --platform if a later stage only copies data from it",
		use.written, arch, b.job.Build.Platform)
}

// baseArch returns the architecture of a base. It is empty for an index of the cluster's registry, from which BuildKit
// takes only the right image.
func (b *builder) baseArch(ctx context.Context, base base, digest string) (string, error) {
	repository, _ := splitName(base.name)
	path, inCluster := strings.CutPrefix(repository, ci.RegistryHost+"/")
	if inCluster && digest != "" {
		manifest, err := b.registry.manifest(ctx, path, digest)
		if err != nil || types.MediaType(manifest.mediaType).IsIndex() {
			return "", err
		}
		config, err := b.registry.config(ctx, path, manifest)
		return config.Architecture, err
	}
	name := b.onEngine(base.name)
	if digest != "" {
		name = b.pinnedOnEngine(base, repository+"@"+digest)
	}
	image, err := b.engine.inspect(ctx, name)
	if err != nil {
		return "", err
	}
	return image.Architecture, nil
}
