package client

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Config says which cluster a Client speaks to, and as whom.
type Config struct {
	// Servers are URLs of members, http://HOST:PORT or https://HOST:PORT, of which
	// one must be up. The first is asked first.
	Servers []string
	Token   string
	// CAFile holds the certificates in PEM of who vouches for the members' own;
	// empty: the system's.
	CAFile string
	// OnlyServers keeps the client to Servers: it does not go to members that it
	// learns of, where they cannot be reached from here.
	OnlyServers bool
	// Members are more of them that are known from earlier, see [Client.Members].
	Members []string
	// Origin says where Servers come from, for the text of errors; may be empty.
	Origin string
	// Patience is how long a call goes on when no member answers as it should;
	// default 5 s. A single server that nobody listens at ends a call at once.
	Patience time.Duration
}

// Client speaks to one cluster.
type Client struct {
	cfg       Config
	transport *http.Transport
	members   *members
	seen      seen
	runs      slipwayv1connect.RunServiceClient
	admin     slipwayv1connect.AdminServiceClient
	events    slipwayv1connect.EventServiceClient
}

const (
	defaultPatience = 5 * time.Second
	maxResponse     = 64 << 20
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
		cfg.Patience = defaultPatience
	}
	c := &Client{cfg: cfg, members: newMembers(cfg.Servers)}
	c.transport = &http.Transport{
		Proxy:               http.ProxyFromEnvironment,
		DialContext:         c.dial,
		TLSClientConfig:     &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12},
		TLSHandshakeTimeout: 3 * time.Second,
		ForceAttemptHTTP2:   true,
		IdleConnTimeout:     90 * time.Second,
		// A second connection to a member is one more that may break.
		MaxIdleConnsPerHost: 4,
		HTTP2:               &http.HTTP2Config{SendPingTimeout: 2 * time.Second, PingTimeout: 2 * time.Second},
	}
	c.members.learn(cfg.Members, cfg.OnlyServers)
	c.runs = Service(c, slipwayv1connect.NewRunServiceClient)
	c.admin = Service(c, slipwayv1connect.NewAdminServiceClient)
	c.events = Service(c, slipwayv1connect.NewEventServiceClient)
	return c, nil
}

// dial makes a connection. A member that vanished without a word is noticed within
// five seconds, also where nothing is to be sent; one that does not take the
// connection within a second stands back for another.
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

// Close gives back idle connections. Calls under way go on.
func (c *Client) Close() { c.transport.CloseIdleConnections() }

// Members returns the URLs of all members that the client knows, those of its
// Config first.
func (c *Client) Members() []string { return c.members.list() }

// Runs returns the calls of RunService, with all that a Client does for its own.
func (c *Client) Runs() slipwayv1connect.RunServiceClient { return c.runs }

// Admin returns the calls of AdminService, as Runs does.
func (c *Client) Admin() slipwayv1connect.AdminServiceClient { return c.admin }

// Service makes a generated client of any other service, to go to the members as
// c does. A call whose message has an empty idempotency_key is given one for the
// time of the call.
func Service[T any](c *Client, make func(connect.HTTPClient, string, ...connect.ClientOption) T) T {
	opts := []connect.ClientOption{
		connect.WithInterceptors(calls{c}),
		connect.WithReadMaxBytes(maxResponse),
	}
	if c.members.local() {
		// Packing costs more than it saves where nothing crosses a wire.
		opts = append(opts, connect.WithAcceptCompression("gzip", nil, nil))
	}
	return make(router{c}, memberURL, opts...)
}

// CheckURL refuses what is no server's URL.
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
	req.URL.Path = strings.TrimRight(to.Path, "/") + req.URL.Path
	res, err := r.c.transport.RoundTrip(req)
	if err == nil || req.Context().Err() != nil {
		return res, err
	}
	proxy, _ := http.ProxyFromEnvironment(req) // err reports an invalid one
	if proxy != nil {
		err = fmt.Errorf("%w (through the proxy %s; to connect directly, add %s to NO_PROXY)", err, proxy.Host, to.Hostname())
	}
	return nil, err
}

type memberKey struct{}
