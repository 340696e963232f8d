package registryproxy

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/base/failpoint"
	"github.com/slipway-ci/slipway/shared/builds/mirrorref"
)

const (
	mirrorPrefix = "/v2/" + mirrorref.Namespace + "/"
	// mirrorCheckTimeout bounds the HEAD with which a pull begins, for coordinators that do not answer.
	mirrorCheckTimeout = 10 * time.Second
)

// forHub reports whether a private engine asks its mirror of Docker Hub. That needs no login: an engine
// would answer a challenge with the user's login for Docker Hub, and the content is public.
func forHub(r *http.Request) bool {
	return r.Host == mirrorref.HubAddress || r.Host == mirrorref.HubFallbackAddress
}

// needsConfirmed reports whether a client would use an unconfirmed tag before it has tried the origin, or in place of a newer image.
func needsConfirmed(r *http.Request) bool {
	return r.Host == mirrorref.HubAddress || strings.Contains(r.UserAgent(), mirrorref.ConfirmedOnly)
}

// mirrorProxy returns the proxy for one request.
func (e *Endpoint) mirrorProxy(log *slog.Logger, pool *buffers, r *http.Request) http.Handler {
	return &httputil.ReverseProxy{
		Rewrite: rewriteMirror, Transport: e.layers, BufferPool: pool, ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelDebug),
		ModifyResponse: func(res *http.Response) error {
			if res.StatusCode >= http.StatusMultipleChoices {
				return errors.New(res.Status)
			}
			if needsConfirmed(r) && mirrorref.ImageOf(res.Header).Warning != "" {
				return errors.New("the origin has not confirmed the tag")
			}
			return nil
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) { notMirrored(w, r) }, // its own argument is rewritten
	}
}

// mirrorHandler forwards pulls of public images to the cluster's mirror.
func (e *Endpoint) mirrorHandler(log *slog.Logger) http.Handler {
	pool := &buffers{}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		proxy := e.mirrorProxy(log, pool, r)
		switch r.Method {
		case http.MethodGet:
			proxy.ServeHTTP(w, r)
		case http.MethodHead:
			ctx, cancel := context.WithTimeout(r.Context(), failpoint.Timeout(mirrorCheckTimeout))
			defer cancel()
			ofHub := strings.HasPrefix(r.URL.Path, mirrorPrefix+mirrorref.Hub+"/")
			if ofHub && e.hasHubMirror != nil && e.hasHubMirror(ctx) {
				notMirrored(w, r)
				return
			}
			proxy.ServeHTTP(w, r.WithContext(ctx))
		default:
			refuse(w, http.StatusMethodNotAllowed, "UNSUPPORTED", "the cluster's mirror is read-only")
		}
	})
}

func rewriteMirror(pr *httputil.ProxyRequest) {
	path := strings.TrimPrefix(pr.In.URL.Path, mirrorPrefix)
	if forHub(pr.In) {
		path = mirrorref.Hub + strings.TrimPrefix(pr.In.URL.Path, "/v2")
	}
	pr.Out.URL = &url.URL{Path: mirrorref.NodePath + path}
	pr.Out.Header = http.Header{"Range": pr.In.Header["Range"]}
	pr.Out.Trailer = nil
}

// notMirrored answers every failure. After this status and code, an engine turns to the origin
// without retries, and reports the origin's error instead of the mirror's.
func notMirrored(w http.ResponseWriter, r *http.Request) {
	if r.Host == mirrorref.HubAddress && mirrorref.NotFoundMasksOrigin(r) {
		http.Redirect(w, r, mirrorref.HubURL+r.URL.EscapedPath(), http.StatusTemporaryRedirect)
		return
	}
	refuse(w, http.StatusNotFound, "NAME_UNKNOWN", "not available from the cluster's mirror")
}
