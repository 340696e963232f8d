package imagenames

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/agent/builds/engineapi"
)

func TestWhatAPullGets(t *testing.T) {
	pushed := Binding{ID: "one", Pushed: "app@one"}
	pulled := Binding{ID: "one", Pulled: "app@one"}
	for name, c := range map[string]struct {
		binding Binding
		want    string
	}{
		"built":                     {Binding{ID: "one"}, ""},
		"pulled":                    {pulled, ""},
		"pulled and removed":        {pulled.Removed(), "app@one"},
		"pulled and rebuilt":        {pulled.Replaced(Binding{ID: "two"}).Removed(), ""},
		"pushed":                    {pushed, "app@one"},
		"pushed and removed":        {pushed.Removed(), "app@one"},
		"pushed and rebuilt twice":  {pushed.Replaced(Binding{ID: "two"}).Replaced(Binding{ID: "three"}), "app@one"},
		"pushed and pulled back":    {pushed.Removed().Replaced(pulled), "app@one"},
		"pushed again by its build": {pushed.Replaced(Binding{ID: "two", Pushed: "app@two"}), "app@two"},
	} {
		if got := c.binding.Pinned(); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
	if pushed.Replaced(Binding{ID: "two"}).Pushed != "" {
		t.Error("a new image has the digest of the old one")
	}
}

// index returns an amd64 engine's image with the given architectures or "attestation". A leading - marks an absent one.
func index(parts ...string) engineapi.Image {
	image := engineapi.Image{Os: "linux", Architecture: "amd64"}
	for _, part := range parts {
		arch, absent := strings.CutPrefix(part, "-")
		m := engineapi.Manifest{Available: !absent, Kind: "image"}
		m.ImageData.Platform.OS = "linux"
		m.ImageData.Platform.Architecture = arch
		if arch == "attestation" {
			m.Kind = arch
		}
		image.Manifests = append(image.Manifests, m)
	}
	return image
}

func TestMissingContent(t *testing.T) {
	classic := index()
	for name, c := range map[string]struct {
		source, target engineapi.Image
		want           string
	}{
		"one platform, to the classic store":  {index("amd64"), classic, ""},
		"two platforms, to the classic store": {index("amd64", "arm64"), classic, "the platform linux/arm64"},
		"two platforms, after a pull":         {index("amd64", "arm64"), index("amd64", "-arm64"), "the platform linux/arm64"},
		"attestations, after a pull":          {index("amd64", "attestation"), index("amd64", "-attestation"), "the attestations"},
		"a part of an index":                  {index("amd64", "attestation", "-arm64"), classic, ""},
		"another platform":                    {index("arm64"), classic, "the platform linux/arm64"},
		"everything":                          {index("amd64", "arm64", "attestation"), index("amd64", "arm64", "attestation"), ""},
	} {
		if got := ContentOf(c.source).MissingIn(c.target); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
