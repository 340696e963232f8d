package hosted

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/ratelimit"
	"github.com/slipway-ci/slipway/shared/base/httptransport"
	"github.com/slipway-ci/slipway/shared/version"
)

const (
	requestTimeout  = 30 * time.Second
	mergeTimeout    = 2 * time.Minute // a forge merges within the request
	maxResponseSize = 32 << 20
	// maxConcurrent is well below GitHub's limit of 100 requests. HTTP/2 would send any number.
	maxConcurrent = 32
)

// ParseURL checks the address of a forge and removes trailing slashes.
func ParseURL(address string) (*url.URL, error) {
	u, err := url.Parse(strings.TrimRight(address, "/"))
	if err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Host == "" || u.User != nil || u.RawQuery != "" || u.Fragment != "" {
		// The address is not quoted, because it may contain a password.
		return nil, fmt.Errorf("%w: the forge URL must have the form https://HOST[/PATH], without credentials", forge.ErrInvalid)
	}
	return u, nil
}

// Network returns the connection pool for one forge. caCert adds PEM certificates
// to those of the system.
func Network(caCert string) (http.RoundTripper, error) {
	network := httptransport.New(&http.Transport{
		Proxy: http.ProxyFromEnvironment, ForceAttemptHTTP2: true,
		MaxConnsPerHost: 16, MaxIdleConnsPerHost: 16, IdleConnTimeout: time.Minute, TLSHandshakeTimeout: 10 * time.Second,
	})
	if caCert != "" {
		roots, err := x509.SystemCertPool()
		if err != nil {
			roots = x509.NewCertPool()
		}
		if !roots.AppendCertsFromPEM([]byte(caCert)) {
			return nil, fmt.Errorf("%w: the CA file contains no PEM certificate", forge.ErrInvalid)
		}
		network.TLSClientConfig = &tls.Config{RootCAs: roots}
	}
	return network, nil
}

// maxRedirects allows for a repository that has been renamed and transferred.
const maxRedirects = 3

// checkRedirect allows only the redirects of a renamed repository. A redirect to another server would leak
// the token, and a redirect that turns a write into a GET would report a success that did not happen.
func checkRedirect(req *http.Request) error {
	first, redirects := req, 0
	for ; first.Response != nil; redirects++ {
		first = first.Response.Request
	}
	if redirects > maxRedirects || req.Method != first.Method || req.URL.Host != first.URL.Host || req.URL.Scheme != first.URL.Scheme {
		return fmt.Errorf("%w: the forge redirects to %s; use the current address of the forge and the repository", forge.ErrInvalid, req.URL.Redacted())
	}
	return nil
}

// Transport sends the API requests of one rate-limited identity. It turns failures
// into the errors of package forge, stays within the identity's rate limits,
// and revalidates earlier responses, which costs no quota on GitHub.
type Transport struct {
	Network http.RoundTripper
	// Token returns the bearer token. If it is nil, requests are anonymous.
	Token  func(context.Context) (string, error)
	Limits ratelimit.Limiter

	responses responses
	start     sync.Once
	slots     chan struct{}
}

// StaticToken returns a Transport.Token for a token that does not change.
func StaticToken(token string) func(context.Context) (string, error) {
	return func(context.Context) (string, error) {
		if token == "" || strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) {
			return "", fmt.Errorf("%w: the token is empty or contains white space or non-ASCII characters", forge.ErrDenied)
		}
		return token, nil
	}
}

// RoundTrip implements http.RoundTripper. The body of the response is in memory.
func (t *Transport) RoundTrip(req *http.Request) (*http.Response, error) {
	req = req.Clone(req.Context())
	release, err := t.prepare(req)
	if err != nil {
		if req.Body != nil {
			req.Body.Close()
		}
		return nil, err
	}
	defer release()
	var stored *response
	if req.Method == http.MethodGet {
		stored = t.responses.get(req.URL.String())
	}
	if stored != nil {
		req.Header.Set("If-None-Match", stored.etagFor(req))
	}
	resp, body, err := t.send(req)
	if err != nil {
		return nil, err
	}
	resp.Request = req // for checkRedirect
	if err := t.check(req, resp, body); err != nil {
		return nil, err
	}
	if stored != nil && resp.StatusCode == http.StatusNotModified {
		resp.StatusCode, resp.Body, resp.ContentLength = http.StatusOK, &storedBody{of: stored}, -1
		resp.Header.Set("Link", stored.link)
		return resp, nil
	}
	if req.Method == http.MethodGet && resp.StatusCode == http.StatusOK {
		t.responses.put(req, resp.Header, body)
	}
	resp.Body, resp.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	return resp, nil
}

// prepare waits until req may be sent, and authenticates it. The caller calls release after the response.
func (t *Transport) prepare(req *http.Request) (release func(), _ error) {
	if err := checkRedirect(req); err != nil {
		return nil, err
	}
	if err := t.Limits.Admit(req); err != nil {
		return nil, err
	}
	req.Header.Set("User-Agent", "slipway/"+version.Version)
	if t.Token != nil {
		token, err := t.Token(req.Context())
		if err != nil {
			return nil, err
		}
		req.Header.Set("Authorization", "Bearer "+token)
	}
	t.start.Do(func() { t.slots = make(chan struct{}, maxConcurrent) })
	select {
	case t.slots <- struct{}{}:
		return func() { <-t.slots }, nil
	case <-req.Context().Done():
		return nil, fmt.Errorf("%w: %w", forge.ErrUnavailable, req.Context().Err())
	}
}

// send returns the response to req with its complete body.
func (t *Transport) send(req *http.Request) (*http.Response, []byte, error) {
	timeout := requestTimeout
	if req.Method != http.MethodGet && strings.HasSuffix(req.URL.Path, "/merge") {
		timeout = mergeTimeout
	}
	ctx, cancel := context.WithTimeout(req.Context(), timeout)
	defer cancel()
	resp, err := t.Network.RoundTrip(req.WithContext(ctx))
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %w", forge.ErrUnavailable, err)
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseSize+1))
	resp.Body.Close()
	switch {
	case err != nil:
		return nil, nil, fmt.Errorf("%w: %w", forge.ErrUnavailable, err)
	case len(body) > maxResponseSize:
		return nil, nil, fmt.Errorf("response is %w: the maximum is %d bytes", forge.ErrTooLarge, maxResponseSize)
	}
	return resp, body, nil
}

// check records a rate limit, and returns the error that a response stands for.
func (t *Transport) check(req *http.Request, resp *http.Response, body []byte) error {
	var failure struct{ Message string }
	if resp.StatusCode >= 400 {
		_ = json.Unmarshal(body, &failure) // a proxy's error page has no message
	}
	if err := t.Limits.Observe(req, resp, failure.Message); err != nil {
		return err
	}
	if resp.StatusCode >= 400 {
		return &StatusError{Code: resp.StatusCode, Message: Line(failure.Message, 300)}
	}
	return nil
}

// StatusError is an HTTP error response. It matches one error of package forge.
type StatusError struct {
	Code    int
	Message string
}

func (e *StatusError) Error() string {
	return strings.TrimSuffix(fmt.Sprintf("%v: HTTP %d: %s", e.Unwrap(), e.Code, e.Message), ": ")
}

func (e *StatusError) Unwrap() error {
	switch {
	case e.Code == http.StatusNotFound, e.Code == http.StatusGone:
		return forge.ErrNotFound
	case e.Code == http.StatusUnauthorized, e.Code == http.StatusForbidden, e.Code == http.StatusLocked:
		return forge.ErrDenied
	case e.Code == http.StatusRequestEntityTooLarge:
		return forge.ErrTooLarge
	case e.Code >= 500, e.Code == http.StatusRequestTimeout:
		return forge.ErrUnavailable
	default:
		return forge.ErrInvalid
	}
}

// StatusCode returns the HTTP status behind err, or zero.
func StatusCode(err error) int {
	if status, ok := errors.AsType[*StatusError](err); ok {
		return status.Code
	}
	return 0
}

// Classify makes sure that an error matches one error of package forge. What the
// transport has not classified is a response that could not be decoded.
func Classify(err error) error {
	for _, kind := range []error{nil, forge.ErrNotFound, forge.ErrDenied, forge.ErrRateLimited, forge.ErrUnavailable, forge.ErrTooLarge, forge.ErrInvalid} {
		if errors.Is(err, kind) {
			return err
		}
	}
	return fmt.Errorf("%w: unexpected response (check the forge URL): %w", forge.ErrUnavailable, err)
}
