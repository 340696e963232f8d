package gateway

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/slipway-ci/slipway/agent/builds/dockerproxy"
	"github.com/slipway-ci/slipway/shared/ci"
)

// callTimeout limits every call except Hints. The gateway is on the same host.
const callTimeout = 20 * time.Second

// Client implements Control over a gateway's control socket.
type Client struct {
	socket string
	http   *http.Client
}

var (
	_ Control = (*Client)(nil)
	_ Control = (*Server)(nil)
)

// errNoResponse marks a call that may not have reached the gateway, or whose response was lost.
var errNoResponse = errors.New("the step gateway does not respond")

// NewClient returns a client for the gateway at socket. It does not connect yet.
func NewClient(socket string) *Client {
	return &Client{socket, &http.Client{Transport: &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", socket)
		},
		MaxIdleConnsPerHost: 8,
	}}}
}

// Disconnect drops idle connections.
func (c *Client) Disconnect() { c.http.CloseIdleConnections() }

// Hello implements Control.
func (c *Client) Hello(ctx context.Context) (Hello, error) {
	return call[Hello](ctx, c, "hello", struct{}{})
}

// Configure implements Control.
func (c *Client) Configure(ctx context.Context, s Setup) (map[string]string, error) {
	return call[map[string]string](ctx, c, "configure", s)
}

// Open implements Control.
func (c *Client) Open(ctx context.Context, a Attempt) (Opened, error) {
	return call[Opened](ctx, c, "open", a)
}

// Close implements Control.
func (c *Client) Close(ctx context.Context, attempt ci.AttemptID) error {
	_, err := call[struct{}](ctx, c, "close", attempt)
	return err
}

// Keep implements Control.
func (c *Client) Keep(ctx context.Context, attempts []ci.AttemptID) error {
	_, err := call[struct{}](ctx, c, "keep", attempts)
	return err
}

// Puts implements Control.
func (c *Client) Puts(ctx context.Context, attempt ci.AttemptID) (map[string][]byte, error) {
	return call[map[string][]byte](ctx, c, "reports", attempt)
}

// Images implements Control.
func (c *Client) Images(ctx context.Context) (map[ci.AttemptID]dockerproxy.Images, error) {
	return call[map[ci.AttemptID]dockerproxy.Images](ctx, c, "images", struct{}{})
}

// EngineLost implements Control.
func (c *Client) EngineLost(ctx context.Context, attempt ci.AttemptID) (bool, error) {
	return call[bool](ctx, c, "engine-lost", attempt)
}

// Hints implements Control.
func (c *Client) Hints(ctx context.Context, since Mark) (Hints, error) {
	ctx, cancel := context.WithTimeout(ctx, hintPollTimeout+callTimeout)
	defer cancel()
	return post[Hints](ctx, c, "hints", since)
}

// Stop implements Control.
func (c *Client) Stop(ctx context.Context) error {
	_, err := call[struct{}](ctx, c, "stop", struct{}{})
	return err
}

func call[Out any](ctx context.Context, c *Client, name string, in any) (Out, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return post[Out](ctx, c, name, in)
}

func post[Out any](ctx context.Context, c *Client, name string, in any) (out Out, err error) {
	body, err := json.Marshal(in)
	if err != nil {
		return out, fmt.Errorf("cannot call the gateway: %w", err)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://gate/v1/"+name, bytes.NewReader(body))
	if err != nil {
		return out, fmt.Errorf("cannot call the gateway: %w", err)
	}
	// All calls are idempotent, so let net/http retry on a connection that has just closed.
	req.Header["Idempotency-Key"] = nil
	res, err := c.http.Do(req)
	if err != nil {
		return out, fmt.Errorf("%w: %w", errNoResponse, err)
	}
	defer res.Body.Close()
	answer := json.NewDecoder(res.Body)
	if res.StatusCode == http.StatusOK {
		if err := answer.Decode(&out); err != nil {
			return out, fmt.Errorf("%w: %w", errNoResponse, err)
		}
		return out, nil
	}
	var failed callError
	if err := answer.Decode(&failed); err != nil || failed.Error == "" {
		return out, ci.Errorf(ci.Internal, "invalid response from the gateway to %s: %s", name, res.Status)
	}
	return out, ci.Errorf(failed.Kind, "%s", failed.Error)
}
