// Package mirrorref is the contract between the cluster's image mirror and its clients.
//
// An engine pulls docker.io/library/alpine as ENDPOINT/slipway.mirror/docker.io/library/alpine, where ENDPOINT is its
// name for the agent's registry endpoint. The agent requests /mirror/docker.io/library/alpine from a coordinator.
package mirrorref

import (
	"context"
	"net/http"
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
	// HubPort is the port of HubAddress.
	HubPort = "5000"
	// HubAddress is the entry in a private engine's registry-mirrors. It serves Docker Hub's own paths.
	HubAddress = ci.RegistryHost + ":" + HubPort

	// warningPrefix starts a Warning header of the distribution specification.
	warningPrefix = "299 - "
)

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

// Image is an image that the mirror offers.
type Image struct {
	Digest string
	// Warning is set if the tag may be out of date, and says why.
	Warning string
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
	image := Image{Digest: res.Header.Get("Docker-Content-Digest")}
	image.Warning, _ = strconv.Unquote(strings.TrimPrefix(res.Header.Get("Warning"), warningPrefix)) // it is usually absent
	return image, res.StatusCode == http.StatusOK && image.Digest != ""
}
