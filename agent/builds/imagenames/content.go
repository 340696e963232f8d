package imagenames

import (
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/agent/builds/engineapi"
)

// Content is what a run has of an image. On the containerd store, the ID is that of an index, whichever of its
// manifests are present.
type Content struct {
	// Platforms and Attested are those of a ci.ImageResult.
	Platforms string `json:",omitempty"`
	Attested  bool   `json:",omitempty"`
	// Missing names the parts that the attempt's engine lacks. The image can then run, but must not be pushed or saved.
	Missing string `json:",omitempty"`
}

// ContentOf returns what a push of an image would publish: all of it, or one platform if the engine lacks a part.
func ContentOf(image engineapi.Image) Content {
	if !image.IsComplete() {
		return Content{Platforms: image.Platform()}
	}
	return Content{Platforms: strings.Join(image.Platforms(), ","), Attested: image.HasAttestations()}
}

// PlatformList splits Platforms.
func (c Content) PlatformList() []string {
	return strings.FieldsFunc(c.Platforms, func(r rune) bool { return r == ',' })
}

// With adds a platform.
func (c Content) With(platform string) Content {
	list := c.PlatformList()
	if platform != "" && !slices.Contains(list, platform) {
		list = append(list, platform)
	}
	slices.Sort(list)
	c.Platforms = strings.Join(list, ",")
	return c
}

// Selection returns the platform to which a push or a save must be limited, because other runs have pulled further ones.
func (c Content) Selection(image engineapi.Image) string {
	if len(c.PlatformList()) == 1 && len(image.Platforms()) > 1 {
		return c.Platforms
	}
	return ""
}

// MissingIn names the parts of the content that an engine's image lacks, or returns "".
func (c Content) MissingIn(image engineapi.Image) string {
	wanted := c.PlatformList()
	present := image.Platforms()
	var missing []string
	for _, platform := range wanted {
		// The classic store reads the variant from the image's configuration, which may omit it.
		isOnlyOne := len(wanted) == 1 && slices.ContainsFunc(present, func(other string) bool { return withoutVariant(other) == withoutVariant(platform) })
		if !isOnlyOne && !slices.Contains(present, platform) {
			missing = append(missing, "the platform "+platform)
		}
	}
	if c.Attested && !(image.HasAttestations() && image.IsComplete()) {
		missing = append(missing, "the attestations")
	}
	return strings.Join(missing, " and ")
}

func withoutVariant(platform string) string {
	parts := strings.SplitN(platform, "/", 3)
	return strings.Join(parts[:min(len(parts), 2)], "/")
}
