// Package mirrorref is the contract between the cluster's image mirror and its clients.
//
// An engine pulls docker.io/library/alpine as ENDPOINT/slipway.mirror/docker.io/library/alpine, where ENDPOINT is its
// name for the agent's registry endpoint. The agent requests /mirror/docker.io/library/alpine from a coordinator.
package mirrorref

import (
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// Namespace takes the place of the tenant in a name. No tenant's name has a dot.
	Namespace = "slipway.mirror"
	// NodePath is where a coordinator's node port serves the mirror.
	NodePath = "/mirror/"

	// Hub is Docker Hub's name in the full name of an image.
	Hub = "docker.io"
	// HubURL is Docker Hub's registry.
	HubURL = "https://registry-1.docker.io"
	// HubPort is the port of HubAddress.
	HubPort = "5000"
	// HubAddress is where a private engine asks before Docker Hub. It serves Docker Hub's own paths, but only confirmed tags.
	HubAddress = ci.RegistryHost + ":" + HubPort
	// HubFallbackPort is the port of HubFallbackAddress.
	HubFallbackPort = "5001"
	// HubFallbackAddress is where a private engine asks after Docker Hub. It also serves unconfirmed tags.
	HubFallbackAddress = ci.RegistryHost + ":" + HubFallbackPort
	// ConfirmedOnly in a User-Agent refuses unconfirmed tags at any address. An engine passes its client's on to registries.
	ConfirmedOnly = "slipway-confirmed-tags"
	// OwnFallbackHeader tells a step's Docker proxy that the client turns to the mirror itself if a pull fails.
	OwnFallbackHeader = "Slipway-Own-Fallback"
	// LookupPrefix precedes the repository at HubFallbackAddress if a step's Docker proxy asks, instead of a build.
	LookupPrefix = Namespace + "/"

	// OutdatedPrefix starts the lines of Outdated.
	OutdatedPrefix = "warning: image "

	supersededHeader = "Slipway-Superseded"
	// warningPrefix starts a Warning header of the distribution specification.
	warningPrefix = "299 - "
)

// HubMirrors returns the end of a private engine's registry-mirrors. Docker Hub is among them,
// so that the engine tries a step's own login before an unconfirmed tag. fallback is an address of HubFallbackAddress.
func HubMirrors(fallback string) []string {
	return []string{"http://" + HubAddress, HubURL, "http://" + fallback}
}

// NotFoundMasksOrigin reports whether a request starts a pull into the containerd image store. Such an engine would report
// a mirror's status 404 instead of Docker Hub's outage or refusal. Of the failures that have no status, it reports the first.
func NotFoundMasksOrigin(r *http.Request) bool {
	return r.Method == http.MethodHead && strings.Contains(r.UserAgent(), " containerd-client/")
}

// Name returns the engine's name for a repository with a full name, such as docker.io/library/alpine.
func Name(endpoint, repository string) string {
	host, path, _ := strings.Cut(repository, "/")
	return endpoint + "/" + Namespace + "/" + strings.Replace(host, ":", "_", 1) + "/" + path
}

// Split splits what follows Namespace or NodePath into the registry's name and the rest.
func Split(path string) (registry, rest string) {
	host, rest, _ := strings.Cut(path, "/")
	return strings.Replace(host, "_", ":", 1), rest
}

// Origin reverses Name, and keeps a tag or a digest. It returns any other name unchanged.
func Origin(name string) string {
	endpoint, path, _ := strings.Cut(name, "/")
	path, mirrored := strings.CutPrefix(path, Namespace+"/")
	ofAgent := endpoint == ci.RegistryHost || strings.HasPrefix(endpoint, "127.0.0.1:")
	if !mirrored || !ofAgent {
		return name
	}
	registry, rest := Split(path)
	return registry + "/" + rest
}

// SetWarning marks the response for a tag that the origin has not confirmed.
func SetWarning(h http.Header, text string) { h.Set("Warning", warningPrefix+strconv.Quote(text)) }

// SetSuperseded marks the response for a tag that has since moved to an image that the mirror lacks.
func SetSuperseded(h http.Header) { h.Set(supersededHeader, "true") }

// Outdated returns the line of a step's log about an unconfirmed tag.
func Outdated(image, why string) string {
	return OutdatedPrefix + image + " may be out of date: " + why
}

// Image is an image that the mirror offers.
type Image struct {
	Digest string
	// Warning is set if the tag may be out of date, and says why. A client then tries the origin first.
	Warning string

	superseded bool
}

// MayReplace reports whether an unconfirmed image is at least as new as the one that has its tag on an engine, given
// that one's RepoDigests. This is certain only if the engine has never pulled it from anywhere but the mirror.
func (i Image) MayReplace(repoDigests []string) bool {
	direct := slices.ContainsFunc(repoDigests, func(name string) bool { return Origin(name) == name })
	return len(repoDigests) > 0 && !direct && !i.superseded
}

// Resolve asks the endpoint of a login for a tag or a digest of a repository with a full name.
// If it reports false, the caller pulls from the origin, which also explains any error.
func Resolve(ctx context.Context, client *http.Client, endpoint ci.RegistryLogin, repository, version string) (Image, bool) {
	url := Name("http://"+endpoint.Registry+"/v2", repository) + "/manifests/" + version
	req, err := http.NewRequestWithContext(ctx, http.MethodHead, url, nil)
	if err != nil {
		return Image{}, false
	}
	req.SetBasicAuth(endpoint.Username, endpoint.Password)
	res, err := client.Do(req)
	if err != nil {
		return Image{}, false
	}
	defer res.Body.Close()
	image := ImageOf(res.Header)
	return image, res.StatusCode == http.StatusOK && image.Digest != ""
}

// ImageOf reads the mirror's response for a manifest.
func ImageOf(h http.Header) Image {
	image := Image{Digest: h.Get("Docker-Content-Digest"), superseded: h.Get(supersededHeader) != ""}
	image.Warning, _ = strconv.Unquote(strings.TrimPrefix(h.Get("Warning"), warningPrefix)) // it is usually absent
	return image
}
