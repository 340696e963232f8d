package docker

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/registry"
	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/base/httptransport"
)

// The engine has no call that only sends HEAD: its inspection downloads the manifest, which Docker Hub counts as a pull,
// and its pull reports the digest after the last layer, for which the run's other hosts would wait. So the agent asks itself.

const headTimeout = 3 * time.Second

// errAskEngine means that the agent got no digest. The engine may, with its own mirrors, proxy and certificates.
var errAskEngine = errors.New("only the engine can resolve the tag")

var registryTransport = httptransport.New(&http.Transport{Proxy: http.ProxyFromEnvironment, ForceAttemptHTTP2: true})

// currentDigest returns the digest that a tag has at its registry, for the cost of one HEAD of its manifest.
func (r *Runtime) currentDigest(ctx context.Context, s runtime.Spec, host hostTag) (string, error) {
	tagged, ok := host.named.(reference.Tagged)
	if !ok {
		return "", errAskEngine
	}
	_, inCluster := clusterName(s, s.Image)
	if inCluster {
		return clusterDigest(ctx, s, host.named, tagged.Tag())
	}
	domain := reference.Domain(host.named)
	with := loginFor(ctx, s, domain)
	// The mirror would ask in vain for a private image.
	isPrivate := with.encoded != "" && host.image.id != "" && !isMirrored(host.image.digest, host.image.repoDigests)
	if !isPrivate {
		offer, offered := askMirror(ctx, s, host.named)
		if offered && offer.Warning == "" {
			return offer.Digest, nil
		}
	}
	sameNetwork := strings.HasPrefix(r.api().DaemonHost(), "unix://")
	if !sameNetwork || (domain == dockerHub && r.HasHubMirror(ctx)) {
		return "", errAskEngine
	}
	digest, err := headManifest(ctx, host.named, with)
	if err != nil {
		r.cfg.Log.Debug("cannot ask a registry for a digest", "image", s.Image, "error", err)
		return "", errAskEngine
	}
	return digest, nil
}

func headManifest(ctx context.Context, named reference.Named, with login) (string, error) {
	tag, err := name.NewTag(named.String())
	if err != nil {
		return "", err
	}
	auth := authn.Anonymous
	if with.encoded != "" {
		a, err := registry.DecodeAuthConfig(with.encoded)
		if err != nil {
			return "", err
		}
		auth = authn.FromConfig(authn.AuthConfig{Username: a.Username, Password: a.Password, IdentityToken: a.IdentityToken, RegistryToken: a.RegistryToken})
	}
	ctx, cancel := context.WithTimeout(ctx, headTimeout)
	defer cancel()
	found, err := remote.Head(tag, remote.WithContext(ctx), remote.WithAuth(auth), remote.WithTransport(tlsBeyondLoopback{}), remote.WithRetryStatusCodes())
	if err != nil {
		return "", err
	}
	if found.MediaType.IsSchema1() {
		return "", fmt.Errorf("the manifest has the type %s", found.MediaType)
	}
	return found.Digest.String(), nil
}

// tlsBeyondLoopback has the engine's default rule. The library would send a login to any private address over plain HTTP.
type tlsBeyondLoopback struct{}

func (tlsBeyondLoopback) RoundTrip(req *http.Request) (*http.Response, error) {
	host := req.URL.Hostname()
	onLoopback := host == "localhost" || net.ParseIP(host).IsLoopback()
	if req.URL.Scheme != "https" && !onLoopback {
		return nil, fmt.Errorf("%s needs HTTPS", req.URL.Host)
	}
	return registryTransport.RoundTrip(req)
}
