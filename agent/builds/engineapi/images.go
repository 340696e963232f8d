package engineapi

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/containerd/platforms"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// Image is what an inspection or a list says about an image.
type Image struct {
	ID                    string
	RepoTags, RepoDigests []string
	// Only an inspection has the platform, which is the one that the engine would run.
	Os, Architecture, Variant string
	// Only an inspection on the containerd store has the manifests, from Docker 28.
	Manifests []Manifest
}

// Manifest is an entry of an image's index, or its only manifest.
type Manifest struct {
	ID string
	// Available means that the engine has all of its content.
	Available bool
	Kind      string
	ImageData struct{ Platform ocispec.Platform }
}

// Platform returns the platform that the engine would run, such as linux/arm64, or "" if it has none.
func (i Image) Platform() string {
	if i.Architecture == "" {
		return ""
	}
	return formatPlatform(ocispec.Platform{OS: i.Os, Architecture: i.Architecture, Variant: i.Variant})
}

func formatPlatform(p ocispec.Platform) string { return platforms.Format(platforms.Normalize(p)) }

// Platforms returns those that the engine has of the image, sorted.
func (i Image) Platforms() (present []string) {
	if len(i.Manifests) == 0 && i.Platform() != "" {
		return []string{i.Platform()}
	}
	for _, m := range i.Manifests {
		if m.Available && m.Kind == "image" {
			present = append(present, formatPlatform(m.ImageData.Platform))
		}
	}
	slices.Sort(present)
	return slices.Compact(present)
}

// PlatformFor returns the present platform that a request for another one selects. Without a match, it is Platform.
func (i Image) PlatformFor(requested string) string {
	wanted, err := platforms.Parse(requested)
	if err != nil {
		return i.Platform()
	}
	matcher := platforms.Only(wanted)
	var best *ocispec.Platform
	for _, m := range i.Manifests {
		platform := m.ImageData.Platform
		matches := m.Available && matcher.Match(platform)
		if matches && (best == nil || matcher.Less(platform, *best)) {
			best = &platform
		}
	}
	if best == nil {
		return i.Platform()
	}
	return formatPlatform(*best)
}

// PlatformParameter encodes a platform for a push or a save.
func PlatformParameter(platform string) string {
	parsed, _ := platforms.Parse(platform) // the engine refuses the zero value
	text, _ := json.Marshal(parsed)        // strings always encode
	return string(text)
}

// IsNative reports whether a platform is this machine's.
func IsNative(platform string) bool {
	parsed, err := platforms.Parse(platform)
	return err == nil && platforms.DefaultStrict().Match(parsed)
}

// HostPlatform returns the one of several platforms that this machine runs, or else the first.
func HostPlatform(among []string) string {
	for _, platform := range among {
		if IsNative(platform) {
			return platform
		}
	}
	if len(among) == 0 {
		return ""
	}
	return among[0]
}

// IsComplete reports whether the engine has every manifest of the image. A pull gets only one platform.
func (i Image) IsComplete() bool {
	return !slices.ContainsFunc(i.Manifests, func(m Manifest) bool { return !m.Available })
}

// HasAttestations reports whether the engine has a provenance or an SBOM of the image.
func (i Image) HasAttestations() bool {
	return slices.ContainsFunc(i.Manifests, func(m Manifest) bool { return m.Available && m.Kind == "attestation" })
}

// HasDigest reports whether the image is known under REPOSITORY@DIGEST.
func (i Image) HasDigest(pinned string) bool {
	return slices.Contains(i.RepoDigests, pinned) || strings.HasSuffix(pinned, "@"+i.ID)
}

// Inspect returns the image with a name, a digest or an ID. Its ID is empty if the engine has none.
func (c Client) Inspect(ctx context.Context, ref string) (Image, error) {
	var image Image
	err := c.read(ctx, "/images/"+ref+"/json", url.Values{"manifests": {"1"}}, &image, http.StatusInternalServerError)
	if IsNotFound(err) {
		return Image{}, nil
	}
	return image, err
}

// Images lists those that match a filter, such as reference or label. An empty filter lists all.
func (c Client) Images(ctx context.Context, filter, value string) (listed []Image, _ error) {
	err := c.List(ctx, "", Filter(filter, value), &listed)
	return listed, err
}

// List decodes a list of images in an API version, such as /v1.41, or else in the newest.
func (c Client) List(ctx context.Context, version string, query url.Values, out any) error {
	return c.read(ctx, version+"/images/json", query, out, http.StatusNotFound, http.StatusInternalServerError)
}

// readTries is how often read asks.
const readTries = 5

// read repeats a GET request after the statuses with which the containerd store fails it if an image is deleted meanwhile.
func (c Client) read(ctx context.Context, path string, query url.Values, out any, transient ...int) (err error) {
	for range readTries {
		err = c.Call(ctx, Request{Method: http.MethodGet, Path: path, Query: query}, out)
		if !slices.ContainsFunc(transient, func(status int) bool { return HasStatus(err, status) }) {
			break
		}
	}
	return err
}

// Filter returns the query for one filter of a list, or an empty one.
func Filter(name, value string) url.Values {
	if name == "" {
		return url.Values{}
	}
	text, _ := json.Marshal(map[string]map[string]bool{name: {value: true}}) // strings always encode
	return url.Values{"filters": {string(text)}}
}

// Tag gives an image a name, which must have a tag. The image that had the name stays.
func (c Client) Tag(ctx context.Context, ref, name string) error {
	colon := strings.LastIndexByte(name, ':')
	query := url.Values{"repo": {name[:max(colon, 0)]}, "tag": {name[colon+1:]}}
	return c.Call(ctx, Request{Method: http.MethodPost, Path: "/images/" + ref + "/tag", Query: query}, nil)
}

// Untag removes a name if it exists, and the image with its last one unless a container uses it.
func (c Client) Untag(ctx context.Context, name string) error {
	_, err := c.Remove(ctx, name, url.Values{"force": {"1"}})
	if IsNotFound(err) {
		return nil
	}
	return err
}

// RemoteDigest asks a name's registry for its digest.
func (c Client) RemoteDigest(ctx context.Context, name, auth string) (string, error) {
	var remote struct{ Descriptor struct{ Digest string } }
	err := c.Call(ctx, Request{Method: http.MethodGet, Path: "/distribution/" + name + "/json", Auth: auth}, &remote)
	return remote.Descriptor.Digest, err
}

// FreeDigest prepares a pull of REPOSITORY@DIGEST. The classic store refuses one while that reference means another
// platform of the same index. An empty platform means this machine's.
func (c Client) FreeDigest(ctx context.Context, pinned, platform string) error {
	image, err := c.Inspect(ctx, pinned)
	isClassic := image.ID != "" && !strings.HasSuffix(pinned, "@"+image.ID)
	if err != nil || !isClassic {
		return err
	}
	wanted, err := platforms.Parse(cmp.Or(platform, platforms.DefaultString()))
	if err != nil || wanted.Architecture == image.Architecture {
		return nil //nolint:nilerr // the pull reports an invalid platform
	}
	return c.Untag(ctx, pinned)
}

// Pull gets a reference, which must have a tag or a digest. An empty platform means the engine's.
func (c Client) Pull(ctx context.Context, ref, platform, auth string) error {
	if strings.Contains(ref, "@") {
		err := c.FreeDigest(ctx, ref, platform)
		if err != nil {
			return err
		}
	}
	query := url.Values{"fromImage": {ref}, "platform": {platform}}
	return c.Stream(ctx, Request{Method: http.MethodPost, Path: "/images/create", Query: query, Auth: auth})
}

// Removal is an element of the response to a removal or a prune of images.
type Removal struct {
	Untagged string `json:",omitempty"`
	Deleted  string `json:",omitempty"`
}

// Remove is docker rmi.
func (c Client) Remove(ctx context.Context, ref string, query url.Values) (removals []Removal, _ error) {
	err := c.Call(ctx, Request{Method: http.MethodDelete, Path: "/images/" + ref, Query: query}, &removals)
	return removals, err
}

// References returns what must be removed to delete a listed image: its tags and digests, or else its ID.
func (i Image) References() []string {
	isPlaceholder := func(ref string) bool { return strings.HasPrefix(ref, "<none>") }
	refs := slices.DeleteFunc(slices.Concat(i.RepoTags, i.RepoDigests), isPlaceholder)
	if len(refs) == 0 {
		return []string{i.ID}
	}
	return refs
}
