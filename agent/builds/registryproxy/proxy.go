package registryproxy

import (
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httputil"
	"net/url"
	"path"
	"strings"
	"sync"

	"github.com/slipway-ci/slipway/shared/base/reverseproxy"
	"github.com/slipway-ci/slipway/shared/builds/buildjob"
)

// forwarded lists the request headers that reach a coordinator. The request carries the agent's
// certificate, so a client must not be able to add any other.
var forwarded = []string{"Accept", "Content-Type", "Content-Range", "Range", "If-Range", "If-None-Match", "User-Agent"}

func (e *Endpoint) handler(log *slog.Logger) http.Handler {
	proxy := &httputil.ReverseProxy{
		Rewrite: e.rewrite, Transport: e.layers, ModifyResponse: relativeLocation, BufferPool: &buffers{},
		ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelDebug),
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			refuse(w, http.StatusServiceUnavailable, "UNAVAILABLE", err.Error())
		},
	}
	mirror := e.mirrorHandler(log)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, known := e.authenticate(r)
		switch p := r.URL.Path; {
		case !strings.HasPrefix(p, "/v2/") || path.Clean(p) != strings.TrimSuffix(p, "/"):
			refuse(w, http.StatusNotFound, "UNSUPPORTED", "this endpoint serves only the registry API below /v2/")
		case !known && !forHub(r):
			w.Header().Set("WWW-Authenticate", `Basic realm="slipway"`)
			refuse(w, http.StatusUnauthorized, "UNAUTHORIZED", "the cluster's registry needs the login in the step's DOCKER_CONFIG")
		case p == "/v2/":
			w.Header().Set(versionHeader, apiVersion)
		case forHub(r), strings.HasPrefix(p, mirrorPrefix):
			mirror.ServeHTTP(w, r)
		default:
			reverseproxy.Serve(proxy, w, r)
		}
	})
}

func (e *Endpoint) rewrite(pr *httputil.ProxyRequest) {
	access, _ := e.authenticate(pr.In)
	pr.Out.URL = &url.URL{Path: pr.In.URL.Path, RawQuery: pr.Out.URL.RawQuery}
	if dir, tag := path.Split(pr.In.URL.Path); pr.In.Method == http.MethodPut && strings.HasSuffix(dir, "/manifests/") {
		pr.Out.URL.Path = dir + buildjob.StoredTag(tag)
	}
	pr.Out.Header, pr.Out.Trailer = http.Header{subjectHeaders[access.kind]: {access.id}}, nil
	for _, name := range forwarded {
		if values := pr.In.Header[name]; values != nil {
			pr.Out.Header[name] = values
		}
	}
}

// relativeLocation keeps a client at this endpoint when a coordinator names its own address.
func relativeLocation(res *http.Response) error {
	if u, err := url.Parse(res.Header.Get("Location")); err == nil && u.Host == res.Request.URL.Host {
		res.Header.Set("Location", u.RequestURI())
	}
	return nil
}

const versionHeader, apiVersion = "Docker-Distribution-Api-Version", "registry/2.0"

// errorBody is the body of a registry's error response.
type errorBody struct {
	Errors []errorEntry `json:"errors"`
}

type errorEntry struct {
	Code    string `json:"code"`
	Message string `json:"message"`
}

func refuse(w http.ResponseWriter, status int, code, message string) {
	w.Header().Set(versionHeader, apiVersion)
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(errorBody{[]errorEntry{{code, message}}}) // the client may be gone
}

// buffers is an httputil.BufferPool. Large buffers save system calls on layers.
type buffers struct{ pool sync.Pool }

// Get implements httputil.BufferPool.
func (b *buffers) Get() []byte {
	if p, ok := b.pool.Get().(*[]byte); ok {
		return *p
	}
	return make([]byte, 256<<10)
}

// Put implements httputil.BufferPool.
func (b *buffers) Put(p []byte) { b.pool.Put(&p) }
