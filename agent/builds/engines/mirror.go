package engines

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"path"
	"slices"
	"strings"

	"golang.org/x/net/netutil"

	"github.com/slipway-ci/slipway/agent/builds/engineapi"
	"github.com/slipway-ci/slipway/shared/base/reverseproxy"
	"github.com/slipway-ci/slipway/shared/builds/mirrorref"
)

// An engine asks mirrorref.HubFallbackAddress after Docker Hub has failed. The keeper forwards those requests to the agent,
// because only it knows the engine's tags and attempts.

const (
	maxFallbackConnections = 64
	// maxUnconfirmed bounds the unconfirmed tags that an engine gets until it is idle.
	maxUnconfirmed = 200
)

// serveFallback serves mirrorref.HubFallbackAddress in the uplink.
func (k *keeper) serveFallback() error {
	var listener net.Listener
	err := k.uplink.do(func() (err error) {
		listener, err = net.Listen("tcp", net.JoinHostPort(uplinkAddr, mirrorref.HubFallbackPort))
		return err
	})
	if err != nil {
		return err
	}
	server := &http.Server{Handler: http.HandlerFunc(k.forwardFallback), ReadHeaderTimeout: dialWait, IdleTimeout: dialWait, MaxHeaderBytes: 64 << 10}
	k.tasks.Go("mirror", func(ctx context.Context) {
		defer context.AfterFunc(ctx, func() { _ = server.Close() })()
		k.stop(server.Serve(netutil.LimitListener(listener, maxFallbackConnections)))
	})
	return nil
}

func (k *keeper) forwardFallback(w http.ResponseWriter, r *http.Request) {
	object, lookup := strings.CutPrefix(strings.TrimPrefix(r.URL.Path, "/v2/"), mirrorref.LookupPrefix)
	proxy := &httputil.ReverseProxy{
		Transport: &http.Transport{DisableKeepAlives: true, DisableCompression: true},
		ErrorLog:  slog.NewLogLogger(k.log.Handler(), slog.LevelDebug),
		Rewrite: func(pr *httputil.ProxyRequest) {
			pr.Out.URL = &url.URL{Scheme: "http", Host: *k.registry.Load(), Path: "/v2/" + object}
			pr.Out.Host = mirrorref.HubFallbackAddress
		},
		ModifyResponse: func(res *http.Response) error {
			if res.StatusCode != http.StatusOK && mirrorref.NotFoundMasksOrigin(r) {
				return errors.New(res.Status)
			}
			offer := mirrorref.ImageOf(res.Header)
			if offer.Warning == "" {
				return nil
			}
			repository := strings.TrimPrefix(path.Dir(path.Dir(object)), "library/")
			return k.admitUnconfirmed(r.Context(), repository+":"+path.Base(object), offer, lookup)
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) {
			if mirrorref.NotFoundMasksOrigin(r) {
				panic(http.ErrAbortHandler) // Docker Hub's failure came first
			}
			http.NotFound(w, r)
		},
	}
	reverseproxy.Serve(proxy, w, r)
}

// admitUnconfirmed refuses a tag that the engine has pulled with another digest, which may be newer, and warns the attempts
// of any other. For a lookup, the step's Docker proxy does both itself.
func (k *keeper) admitUnconfirmed(ctx context.Context, tag string, offer mirrorref.Image, lookup bool) error {
	own, err := pulledDigests(ctx, k.cfg.Paths.docker(), tag)
	if err != nil {
		return err
	}
	if !lookup && len(own) > 0 && !slices.Contains(own, offer.Digest) {
		return errors.New("the engine has another image with that tag")
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.unconfirmed) >= maxUnconfirmed {
		return errors.New("the engine has too many unconfirmed tags")
	}
	if len(own) == 0 {
		k.unconfirmed[tag] = offer.Digest
	}
	warning := mirrorref.Outdated(tag, offer.Warning)
	for _, a := range k.attempts {
		if !lookup && len(a.warnings) < maxUnconfirmed && !slices.Contains(a.warnings, warning) {
			a.warnings = append(a.warnings, warning)
		}
	}
	return nil
}

// removeUnconfirmed removes the tags that the mirror has supplied in an outage, which later steps would use without a warning.
func (k *keeper) removeUnconfirmed(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, cleanupWait)
	defer cancel()
	k.mu.Lock()
	tags := maps.Clone(k.unconfirmed)
	clear(k.unconfirmed)
	k.mu.Unlock()
	var errs []error
	for tag, digest := range tags {
		own, err := pulledDigests(ctx, k.cfg.Paths.docker(), tag)
		if slices.Contains(own, digest) {
			err = call(ctx, k.cfg.Paths.docker(), http.MethodDelete, "/images/"+tag+"?force=1&noprune=1", nil, nil)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// pulledDigests returns the digests of the engine's image with a tag. A missing or locally built image has none.
func pulledDigests(ctx context.Context, socket, tag string) (digests []string, _ error) {
	var image struct{ RepoDigests []string }
	err := call(ctx, socket, http.MethodGet, "/images/"+tag+"/json", nil, &image)
	if engineapi.HasStatus(err, http.StatusNotFound) {
		return nil, nil
	}
	for _, name := range image.RepoDigests {
		_, digest, _ := strings.Cut(name, "@")
		digests = append(digests, digest)
	}
	return digests, err
}
