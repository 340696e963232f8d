package client

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/httptransport"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Config holds a Client's servers and credentials.
type Config struct {
	// Servers are URLs of members, http://HOST:PORT or https://HOST:PORT, of which
	// one must be up. The first is asked first. The addresses that members advertise are used only while these fail.
	Servers []string
	Token   string
	// CurrentToken, if set, is called for each request. Unless its result is empty, the result replaces Token.
	CurrentToken func() string
	// CAFile is a PEM file of CA certificates used to verify the members. If empty, the system's are used.
	CAFile string
	// OnlyServers restricts the client to Servers. Set it if the members' advertised URLs are unreachable.
	OnlyServers bool
	// Members are additional URLs that an earlier client discovered; see [Client.Members].
	Members []string
	// Origin says where Servers come from, for the text of errors; may be empty.
	Origin string
	// Patience is the retry timeout of a call while no member is available. The default is 5 s. If only one server is
	// known, has never answered and cannot be dialed, the call fails immediately.
	Patience time.Duration
	// OnResponse, if set, is called with the message of each successful unary call, possibly concurrently. stale
	// means that the member had no leader, so the message may lack acknowledged changes.
	OnResponse func(message any, stale bool)
}

// Client calls the API of one cluster.
type Client struct {
	cfg       Config
	transport *http.Transport
	members   *members
	seen      seen
	probes    sync.Map // of *probeResult, by server
	runs      slipwayv1connect.RunServiceClient
	admin     slipwayv1connect.AdminServiceClient
	events    slipwayv1connect.EventServiceClient
}

const (
	defaultRetryTimeout = 5 * time.Second
	maxResponse         = 64 << 20
	// memberURL is a placeholder, which router replaces.
	memberURL = "http://member"
)

// New returns a client. Nothing is sent yet.
func New(cfg Config) (*Client, error) {
	if len(cfg.Servers) == 0 {
		return nil, ci.FieldErrorf(ci.Invalid, "servers", "cannot create a client without the URL of a server")
	}
	for _, list := range [][]string{cfg.Servers, cfg.Members} {
		for _, s := range list {
			if err := CheckURL(s); err != nil {
				return nil, err
			}
		}
	}
	roots, err := roots(cfg.CAFile)
	if err != nil {
		return nil, err
	}
	if cfg.Patience <= 0 {
		cfg.Patience = defaultRetryTimeout
	}
	c := &Client{cfg: cfg, members: newMembers(cfg.Servers)}
	c.transport = httptransport.New(&http.Transport{
		Proxy:               http.ProxyFromEnvironment,
		DialContext:         c.dial,
		TLSClientConfig:     &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12},
		TLSHandshakeTimeout: 3 * time.Second,
		ForceAttemptHTTP2:   true,
		IdleConnTimeout:     90 * time.Second,
		// Keep few idle connections, because each one can go stale.
		MaxIdleConnsPerHost: 4,
		HTTP2:               &http.HTTP2Config{SendPingTimeout: 2 * time.Second, PingTimeout: 2 * time.Second},
	})
	if len(cfg.Members) > 0 { // otherwise the first long call discovers them
		c.members.learn(cfg.Members, cfg.OnlyServers)
	}
	c.runs = Service(c, slipwayv1connect.NewRunServiceClient)
	c.admin = Service(c, slipwayv1connect.NewAdminServiceClient)
	c.events = Service(c, slipwayv1connect.NewEventServiceClient)
	return c, nil
}

// dial connects to a member. Keep-alives detect a dead member within five seconds, even on an idle connection. If
// other members are known, the dial times out after one second.
func (c *Client) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	d := net.Dialer{
		Timeout:         3 * time.Second,
		KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: 2 * time.Second, Interval: time.Second, Count: 3},
	}
	if len(c.members.list()) > 1 {
		d.Timeout = time.Second
	}
	return d.DialContext(ctx, network, addr)
}

// Close closes idle connections. Calls in progress continue.
func (c *Client) Close() { c.transport.CloseIdleConnections() }

// Members returns the URLs of all members that the client knows, those of its
// Config first.
func (c *Client) Members() []string { return c.members.list() }

// Runs returns a RunService client with c's authentication, retries and failover.
func (c *Client) Runs() slipwayv1connect.RunServiceClient { return c.runs }

// Admin is like Runs, for AdminService.
func (c *Client) Admin() slipwayv1connect.AdminServiceClient { return c.admin }

// Service returns a generated client for any service, with c's authentication, retries and failover. An empty
// idempotency_key is filled in for the duration of each call.
func Service[T any](c *Client, make func(connect.HTTPClient, string, ...connect.ClientOption) T) T {
	opts := []connect.ClientOption{
		connect.WithInterceptors(interceptor{c}),
		connect.WithReadMaxBytes(maxResponse),
	}
	if c.members.local() {
		// Compression costs more than it saves on loopback.
		opts = append(opts, connect.WithAcceptCompression("gzip", nil, nil))
	}
	return make(router{c}, memberURL, opts...)
}

// CheckURL returns an error unless server is an HTTP or HTTPS URL with a host.
func CheckURL(server string) error {
	u, err := url.Parse(server)
	if err != nil || u.Host == "" || (u.Scheme != "http" && u.Scheme != "https") {
		return ci.FieldErrorf(ci.Invalid, "servers", "cannot use the server %q: it must look like http://HOST:PORT", server)
	}
	return nil
}

func roots(file string) (*x509.CertPool, error) {
	if file == "" {
		return nil, nil
	}
	pem, err := os.ReadFile(file)
	if err != nil {
		return nil, ci.FieldErrorf(ci.Invalid, "ca_file", "cannot read the CA certificates used to verify the servers: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(pem) {
		return nil, ci.FieldErrorf(ci.Invalid, "ca_file", "cannot use %s: it contains no PEM certificate", file)
	}
	return pool, nil
}

// router sends each request to the member that its call has chosen.
type router struct{ c *Client }

// Do implements connect.HTTPClient.
func (r router) Do(req *http.Request) (*http.Response, error) {
	server, ok := req.Context().Value(memberKey{}).(string)
	if !ok {
		server = r.c.members.pick()
	}
	to, err := url.Parse(server)
	if err != nil {
		return nil, err
	}
	req.URL.Scheme, req.URL.Host, req.Host = to.Scheme, to.Host, to.Host
	procedure := req.URL.Path
	req.URL.Path = strings.TrimRight(to.Path, "/") + procedure
	var connected atomic.Bool
	trace := &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }}
	res, err := r.c.roundTripIfSupported(server, req.WithContext(httptrace.WithClientTrace(req.Context(), trace)), procedure)
	if err == nil || connect.IsWireError(err) || req.Context().Err() != nil {
		return res, err
	}
	if !connected.Load() {
		err = connectionError{err}
	}
	if !ok {
		r.c.members.fail(server) // a stream that its caller opens again goes to another member
	}
	proxy, _ := http.ProxyFromEnvironment(req) // err reports an invalid one
	if proxy != nil {
		err = fmt.Errorf("%w (through the proxy %s; to connect directly, add %s to NO_PROXY)", err, proxy.Host, to.Hostname())
	}
	return nil, err
}

type memberKey struct{}
