package registryproxy

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/slipway-ci/slipway/shared/base/httptransport"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	dialTimeout    = 5 * time.Second
	resolveTimeout = time.Minute
	maxErrorBody   = 64 << 10
	manifestTypes  = "application/vnd.oci.image.index.v1+json, application/vnd.oci.image.manifest.v1+json, " +
		"application/vnd.docker.distribution.manifest.list.v2+json, application/vnd.docker.distribution.manifest.v2+json"
)

// upstream sends each request to one coordinator. It stays with the last one that answered.
type upstream struct {
	coordinators func() []string
	transport    *http.Transport
	last         atomic.Pointer[string]
}

func newUpstream(cfg Config) *upstream {
	return &upstream{coordinators: cfg.Coordinators, transport: httptransport.New(&http.Transport{
		// Each connection gets the current certificate.
		DialTLSContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
			dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: dialTimeout}, Config: cfg.TLS()}
			return dialer.DialContext(ctx, network, addr)
		},
		ForceAttemptHTTP2: true, DisableCompression: true, IdleConnTimeout: time.Minute,
		HTTP2: &http.HTTP2Config{SendPingTimeout: 5 * time.Second, PingTimeout: 15 * time.Second, MaxReadFrameSize: 256 << 10},
	})}
}

func (u *upstream) candidates() []string {
	addrs := slices.Clone(u.coordinators())
	if last := u.last.Load(); last != nil {
		if i := slices.Index(addrs, *last); i > 0 {
			addrs = slices.Insert(slices.Delete(addrs, i, i+1), 0, *last)
		}
	}
	return addrs
}

// RoundTrip tries the coordinators in turn, for as long as none has read from the request's body.
func (u *upstream) RoundTrip(req *http.Request) (*http.Response, error) {
	addrs, err := u.candidates(), errors.New("no coordinator is known")
	for i, addr := range addrs {
		try, body := req.Clone(req.Context()), &claimedBody{source: req.Body}
		try.URL.Scheme, try.URL.Host, try.Host = "https", addr, addr
		if req.Body != nil && req.Body != http.NoBody {
			try.Body = body
		}
		var res *http.Response
		if res, err = u.transport.RoundTrip(try); err == nil && res.StatusCode != http.StatusServiceUnavailable {
			u.last.Store(&addr)
			return res, nil
		}
		retry := i+1 < len(addrs) && req.Context().Err() == nil && body.withdraw()
		if !retry && i+1 < len(addrs) && req.Context().Err() == nil {
			u.last.Store(&addrs[i+1]) // for the client's own retry
		}
		switch {
		case !retry && err == nil:
			return res, nil
		case !retry:
			return nil, unavailable(err)
		case err == nil:
			_ = res.Body.Close()
		}
	}
	return nil, unavailable(err)
}

func unavailable(err error) error {
	return ci.Errorf(ci.Unavailable, "the cluster's registry is unavailable: %w", err)
}

// claimedBody lends a request's body to one try. A transport may read it after RoundTrip has
// returned, so the first read and the withdrawal exclude each other.
type claimedBody struct {
	source io.Reader
	state  atomic.Int32
}

const (
	bodyUnread = iota
	bodyRead
	bodyWithdrawn
)

// Read implements io.Reader.
func (b *claimedBody) Read(p []byte) (int, error) {
	if b.state.CompareAndSwap(bodyUnread, bodyRead); b.state.Load() == bodyWithdrawn {
		return 0, http.ErrBodyReadAfterClose
	}
	return b.source.Read(p)
}

// Close leaves the source open. The server closes it.
func (b *claimedBody) Close() error { return nil }

// withdraw reports whether the body is unread, and then keeps this try from reading it.
func (b *claimedBody) withdraw() bool { return b.state.CompareAndSwap(bodyUnread, bodyWithdrawn) }

// Resolve returns the digest of a tag or digest in a repository (TENANT/NAME), if this access
// may read it. A refusal is ci.NotFound or ci.Forbidden; all other errors are ci.Unavailable.
func (a Access) Resolve(ctx context.Context, repository, reference string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	// HEAD keeps the image from garbage collection while the run lasts. Only GET returns the reason of a refusal.
	res, _, err := a.request(ctx, http.MethodHead, repository+"/manifests/"+reference)
	var data []byte
	if err == nil && res.StatusCode != http.StatusOK {
		res, data, err = a.request(ctx, http.MethodGet, repository+"/manifests/"+reference)
	}
	if err != nil {
		return "", err
	}
	if digest := res.Header.Get("Docker-Content-Digest"); res.StatusCode == http.StatusOK && digest != "" {
		return digest, nil
	}
	reason, body := res.Status, errorBody{}
	if json.Unmarshal(data, &body) == nil && len(body.Errors) > 0 {
		reason = body.Errors[0].Message
	}
	switch res.StatusCode {
	case http.StatusNotFound, http.StatusBadRequest:
		return "", ci.Errorf(ci.NotFound, "the cluster's registry has no such image for this run or service: %s", reason)
	case http.StatusUnauthorized, http.StatusForbidden:
		return "", ci.Errorf(ci.Forbidden, "the cluster's registry denies access: %s", reason)
	default:
		return "", unavailable(fmt.Errorf("the coordinator answered %s", reason))
	}
}

// Open reads REPOSITORY/manifests/REFERENCE or REPOSITORY/blobs/DIGEST.
func (a Access) Open(ctx context.Context, object string) (body io.ReadCloser, mediaType string, _ error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "/v2/"+object, nil)
	if err != nil {
		return nil, "", err
	}
	req.Header = http.Header{subjectHeaders[a.kind]: {a.id}, "Accept": {manifestTypes}}
	res, err := a.endpoint.layers.RoundTrip(req)
	if err != nil {
		return nil, "", err
	}
	if res.StatusCode != http.StatusOK {
		_ = res.Body.Close()
		return nil, "", unavailable(fmt.Errorf("the coordinator answered %s for %s", res.Status, object))
	}
	return res.Body, res.Header.Get("Content-Type"), nil
}

// Tags returns the first page of a repository's tags that sort after a text. A repository that does not exist has none.
func (a Access) Tags(ctx context.Context, repository, after string) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	res, data, err := a.request(ctx, http.MethodGet, repository+"/tags/list?n=100&last="+after)
	switch {
	case err != nil, res.StatusCode == http.StatusNotFound:
		return nil, err
	case res.StatusCode != http.StatusOK:
		return nil, fmt.Errorf("cannot list the tags of %s: the coordinator answered %s", repository, res.Status)
	}
	var list struct{ Tags []string }
	err = json.Unmarshal(data, &list)
	return list.Tags, err
}

// request returns a response, whose body it has closed, and the start of that body.
func (a Access) request(ctx context.Context, method, path string) (*http.Response, []byte, error) {
	req, err := http.NewRequestWithContext(ctx, method, "/v2/"+path, nil)
	if err != nil {
		return nil, nil, ci.Errorf(ci.NotFound, "invalid image name: %w", err)
	}
	req.Header = http.Header{subjectHeaders[a.kind]: {a.id}, "Accept": {manifestTypes}}
	res, err := a.endpoint.upstream.RoundTrip(req)
	if err != nil {
		return nil, nil, err
	}
	defer res.Body.Close()
	data, err := io.ReadAll(io.LimitReader(res.Body, maxErrorBody))
	if err != nil {
		return nil, nil, unavailable(err)
	}
	return res, data, nil
}
