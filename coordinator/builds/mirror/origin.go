package mirror

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"mime"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/remote/transport"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/failpoint"
)

const (
	// checkTimeout is the most that an unreachable origin adds to a pull.
	checkTimeout = 3 * time.Second
	// The origin is not asked for these times after a timeout, and after a 429 without and with Retry-After.
	timeoutPause  = 30 * time.Second
	limitPause    = 5 * time.Second
	maxLimitPause = time.Minute
	// sessionLife is how long an anonymous token is used. It can outlast a repository's change to private.
	sessionLife = 10 * time.Second
	maxManifest = 4 << 20
)

var manifestTypes = []string{
	"application/vnd.oci.image.index.v1+json", "application/vnd.oci.image.manifest.v1+json",
	"application/vnd.docker.distribution.manifest.list.v2+json", "application/vnd.docker.distribution.manifest.v2+json",
}

var errUnsupported = errors.New("the registry's response has no SHA-256 digest, size or type that the mirror supports")

// descriptor is what an origin says about a manifest or a blob.
type descriptor struct {
	Digest    string
	Size      int64
	MediaType string
}

// origin is the client of one registry.
type origin struct {
	endpoint, scheme, host string
	caCert                 string
	transport              *http.Transport
	now                    func() time.Time

	mu       sync.Mutex
	sessions map[string]session // anonymous, by repository
	pauses   map[rateLimit]pause
	reported time.Time // of the last stored error
}

// rateLimit names the requests that an origin limits together. The zero value stands for all requests.
type rateLimit struct {
	kind      string
	anonymous bool
}

func limitOf(of object, auth authn.Authenticator) rateLimit {
	return rateLimit{kind: of.Kind, anonymous: auth == authn.Anonymous}
}

type pause struct {
	until time.Time
	cause error
}

type session struct {
	client  *http.Client
	expires time.Time
}

func (m *Mirror) newOrigin(r state.MirroredRegistry, t *http.Transport) *origin {
	o := &origin{endpoint: r.Endpoint(), caCert: r.CACert, transport: t, now: m.now, sessions: map[string]session{}, pauses: map[rateLimit]pause{}}
	o.scheme, o.host, _ = strings.Cut(o.endpoint, "://")
	return o
}

// client returns a client with a token for one repository.
func (o *origin) client(ctx context.Context, repository string, auth authn.Authenticator) (*http.Client, error) {
	o.mu.Lock()
	maps.DeleteFunc(o.sessions, func(_ string, s session) bool { return o.now().After(s.expires) })
	cached, ok := o.sessions[repository]
	o.mu.Unlock()
	if ok && auth == authn.Anonymous {
		return cached.client, nil
	}
	var options []name.Option
	if o.scheme == "http" {
		options = append(options, name.Insecure)
	}
	registry, err := name.NewRegistry(o.host, options...)
	if err != nil {
		return nil, err
	}
	authorized, err := transport.NewWithContext(ctx, registry, auth, o, []string{"repository:" + repository + ":pull"})
	answer, answered := errors.AsType[*transport.Error](err)
	if answered {
		return nil, answer // without the library's attempt with the other scheme
	}
	if err != nil {
		return nil, err
	}
	client := &http.Client{Transport: authorized}
	if auth == authn.Anonymous {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.sessions[repository] = session{client, o.now().Add(sessionLife)}
	}
	return client, nil
}

// responseError is a response other than 200 for a manifest or a blob.
type responseError struct {
	status     int
	retryAfter time.Duration
}

func (e *responseError) Error() string {
	return fmt.Sprintf("the registry answered %d %s", e.status, http.StatusText(e.status))
}

// statusOf returns the status with which a registry or its token server has answered, or 0.
func statusOf(err error) int {
	own, ok := errors.AsType[*responseError](err)
	if ok {
		return own.status
	}
	ofLibrary, ok := errors.AsType[*transport.Error](err)
	if ok {
		return ofLibrary.StatusCode
	}
	return 0
}

// isOutage reports whether an error says nothing about the requested content.
func isOutage(err error) bool {
	if err == nil || errors.Is(err, errUnsupported) {
		return false
	}
	status := statusOf(err)
	return status == 0 || status == http.StatusTooManyRequests || status >= http.StatusInternalServerError
}

func isDenial(err error) bool {
	return statusOf(err) == http.StatusUnauthorized || statusOf(err) == http.StatusForbidden
}

// summary describes an origin's error for a tenant, without addresses or the server's own text.
func summary(registry string, err error) string {
	status := statusOf(err)
	switch {
	case errors.Is(err, errUnsupported):
		return registry + " sent an unsupported response"
	case status == 0:
		return "the coordinator cannot reach " + registry
	}
	return fmt.Sprintf("%s answered %d %s", registry, status, http.StatusText(status))
}

// request returns a response with the status 200, whose body the caller must close. It does not retry.
func (o *origin) request(ctx context.Context, method string, of object, auth authn.Authenticator) (*http.Response, error) {
	client, err := o.client(ctx, of.Repository, auth)
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, method, o.endpoint+"/v2/"+of.Repository+"/"+of.Kind+"/"+of.Version, nil)
	if err != nil {
		return nil, err
	}
	if of.Kind == manifests {
		req.Header.Set("Accept", strings.Join(manifestTypes, ", "))
	}
	res, err := client.Do(req)
	if err != nil || res.StatusCode == http.StatusOK {
		return res, err
	}
	defer res.Body.Close()
	seconds, _ := strconv.ParseUint(res.Header.Get("Retry-After"), 10, 16) // a date counts as none
	return nil, &responseError{status: res.StatusCode, retryAfter: time.Duration(seconds) * time.Second}
}

// get starts a download. It fails immediately while the origin is paused.
func (o *origin) get(ctx context.Context, of object, auth authn.Authenticator) (*http.Response, error) {
	err := o.paused(limitOf(of, auth))
	if err != nil {
		return nil, err
	}
	return o.request(ctx, http.MethodGet, of, auth)
}

// describe asks for an object with HEAD, which Docker Hub does not count as a pull.
func (o *origin) describe(ctx context.Context, of object, auth authn.Authenticator) (descriptor, error) {
	res, err := o.request(ctx, http.MethodHead, of, auth)
	if of.Kind == blobs && isDenial(err) {
		// A registry may redirect to a URL that is signed only for GET.
		res, err = o.request(ctx, http.MethodGet, of, auth)
	}
	if err != nil {
		return descriptor{}, err
	}
	defer res.Body.Close()
	d := descriptor{Digest: of.Version, Size: res.ContentLength, MediaType: "application/octet-stream"}
	if of.byTag() {
		d.Digest = res.Header.Get("Docker-Content-Digest")
	}
	supported := d.Size > 0 && digestPattern.MatchString(d.Digest)
	served, _, _ := mime.ParseMediaType(res.Header.Get("Content-Type")) // empty if it is malformed
	if of.Kind == manifests {
		d.MediaType = served
		supported = supported && d.Size <= maxManifest && slices.Contains(manifestTypes, served)
	}
	if !supported || served == "text/html" { // a sign-in page
		return descriptor{}, errUnsupported
	}
	return d, nil
}

// check describes an object within checkTimeout. It fails immediately while the origin is paused.
func (o *origin) check(ctx context.Context, of object, auth authn.Authenticator) (descriptor, error) {
	err := o.paused(limitOf(of, auth))
	if err != nil {
		return descriptor{}, err
	}
	brief, cancel := context.WithTimeout(ctx, failpoint.Timeout(checkTimeout))
	defer cancel()
	d, err := o.describe(brief, of, auth)
	switch {
	case err == nil, ctx.Err() != nil:
	case brief.Err() != nil:
		o.pause(rateLimit{}, timeoutPause, err)
	case statusOf(err) == http.StatusTooManyRequests:
		pause := limitPause
		limited, ok := errors.AsType[*responseError](err)
		if ok {
			pause = min(max(pause, limited.retryAfter), maxLimitPause)
		}
		o.pause(limitOf(of, auth), pause, err)
	}
	return d, err
}

func (o *origin) pause(limit rateLimit, d time.Duration, cause error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.pauses[limit] = pause{until: o.now().Add(d), cause: cause}
}

func (o *origin) paused(limit rateLimit) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, p := range []pause{o.pauses[rateLimit{}], o.pauses[limit]} {
		if o.now().Before(p.until) {
			return p.cause
		}
	}
	return nil
}
