package builder

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/google/go-containerregistry/pkg/v1/types"
	"github.com/opencontainers/go-digest"
	oci "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/slipway-ci/slipway/shared/ci"
)

// pushIndex combines the images that other steps have built, and gives the index the names of build.push.
// It returns the step's outputs.
func (b *builder) pushIndex(ctx context.Context, targets []string) (map[string]string, error) {
	var index document
	err := b.retry(ctx, func() (err error) {
		index, err = b.composeIndex(ctx)
		if err != nil {
			return err
		}
		return b.registry.tag(ctx, b.path, index.digest, index)
	}, unavailable)
	if err != nil {
		return nil, err
	}
	for _, target := range targets {
		err = b.copyIndex(ctx, index.digest, target)
		if err != nil {
			return nil, err
		}
	}
	outputs := mergeOutputs(b.job.Build.Images)
	outputs[ci.BuildOutputRef] = ci.RegistryHost + "/" + b.path + "@" + index.digest
	b.say("built %s for %s", outputs[ci.BuildOutputRef], strings.Join(b.job.Build.Platforms, " and "))
	return outputs, nil
}

// composeIndex has no time or other varying field, so the same images give the same digest.
func (b *builder) composeIndex(ctx context.Context) (document, error) {
	index := oci.Index{MediaType: string(types.DockerManifestList)}
	index.SchemaVersion = 2
	for _, image := range b.job.Build.Images {
		entries, err := b.entriesOf(ctx, image)
		if err != nil {
			return document{}, err
		}
		index.Manifests = append(index.Manifests, entries...)
	}
	isOCI := func(entry oci.Descriptor) bool { return entry.MediaType != string(types.DockerManifestSchema2) }
	if slices.ContainsFunc(index.Manifests, isOCI) {
		index.MediaType = oci.MediaTypeImageIndex
	}
	data, err := json.Marshal(index)
	return document{mediaType: index.MediaType, digest: digest.FromBytes(data).String(), data: data}, err
}

// entriesOf returns the entries for one platform. An engine with the containerd store may have pushed an index of its own.
func (b *builder) entriesOf(ctx context.Context, image ci.PlatformImage) ([]oci.Descriptor, error) {
	_, version, built := strings.Cut(image.Outputs[ci.BuildOutputRef], "@")
	if !built {
		return nil, fmt.Errorf("there is no image for %s, because step %s has not passed; nothing was tagged", image.Platform, image.Step)
	}
	manifest, err := b.registry.manifest(ctx, b.path, version)
	if err != nil {
		return nil, fmt.Errorf("cannot read the image of step %s: %w", image.Step, err)
	}
	if types.MediaType(manifest.mediaType).IsIndex() {
		var own oci.Index
		err = json.Unmarshal(manifest.data, &own)
		return own.Manifests, err
	}
	system, arch, _ := strings.Cut(image.Platform, "/")
	return []oci.Descriptor{{
		MediaType: manifest.mediaType, Digest: digest.Digest(version), Size: int64(len(manifest.data)),
		Platform: &oci.Platform{OS: system, Architecture: arch},
	}}, nil
}

// mergeOutputs returns the ports and the bases of all images.
func mergeOutputs(images []ci.PlatformImage) map[string]string {
	ports := map[int]bool{}
	bases := map[string]bool{}
	for _, image := range images {
		for text := range strings.SplitSeq(image.Outputs[ci.BuildOutputPorts], ",") {
			port, err := strconv.Atoi(text)
			if err == nil {
				ports[port] = true
			}
		}
		for base := range strings.SplitSeq(image.Outputs[ci.BuildOutputBases], ",") {
			bases[base] = true
		}
	}
	delete(bases, "")
	return map[string]string{ci.BuildOutputPorts: listPorts(ports), ci.BuildOutputBases: strings.Join(slices.Sorted(maps.Keys(bases)), ",")}
}
