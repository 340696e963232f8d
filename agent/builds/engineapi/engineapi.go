// Package engineapi calls a Docker engine's API for the agent and its gateway. Unlike Docker's client library, it bounds
// what it reads, because a tenant controls what its private engine answers.
package engineapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
)

// MaxResponse is the maximum size of a response, or of one message in a stream, in bytes.
const MaxResponse = 16 << 20

// AuthHeader carries the login for a registry.
const AuthHeader = "X-Registry-Auth"

// Client sends each request on a new connection, so that none is stale after a restart of the engine.
type Client struct{ transport *http.Transport }

// New returns a client that connects with dial.
func New(dial func(context.Context) (net.Conn, error)) Client {
	return Client{&http.Transport{
		DisableKeepAlives: true, DisableCompression: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) },
	}}
}

// AtSocket returns a client of a Unix socket.
func AtSocket(path string) Client {
	return New(func(ctx context.Context) (net.Conn, error) { return new(net.Dialer).DialContext(ctx, "unix", path) })
}

// RoundTrip implements http.RoundTripper.
func (c Client) RoundTrip(r *http.Request) (*http.Response, error) { return c.transport.RoundTrip(r) }

// Request is a call of the API. Without a version in Path, the engine uses its newest.
type Request struct {
	Method, Path string
	Query        url.Values
	// At most one of Body and JSON is set.
	Body io.Reader
	JSON any
	Auth string // the value of AuthHeader
}

// Error is an engine's error response.
type Error struct {
	Status  int
	Message string
}

// Error implements error.
func (e *Error) Error() string { return e.Message }

// ErrorIn returns the error in the body of a response.
func ErrorIn(status int, body []byte) *Error {
	var failure struct{ Message string }
	err := json.Unmarshal(body, &failure)
	if err != nil || failure.Message == "" {
		failure.Message = strings.TrimSpace(string(body))
	}
	return &Error{Status: status, Message: failure.Message}
}

// HasStatus reports whether err is a response with that status.
func HasStatus(err error, status int) bool {
	response, ok := errors.AsType[*Error](err)
	return ok && response.Status == status
}

// IsNotFound reports whether the engine lacks the object of a request.
func IsNotFound(err error) bool { return HasStatus(err, http.StatusNotFound) }

// UnreachableError is the error of a request that got no response.
type UnreachableError struct{ Cause error }

// Error implements error.
func (e UnreachableError) Error() string { return "cannot reach the Docker engine: " + e.Cause.Error() }

// Unwrap returns the cause.
func (e UnreachableError) Unwrap() error { return e.Cause }

// Open returns the body of a successful response. The error is an *Error for any other response.
func (c Client) Open(ctx context.Context, r Request) (io.ReadCloser, error) {
	if r.JSON != nil {
		data, err := json.Marshal(r.JSON)
		if err != nil {
			return nil, err
		}
		r.Body = bytes.NewReader(data)
	}
	target := url.URL{Scheme: "http", Host: "docker", Path: r.Path, RawQuery: r.Query.Encode()}
	req, err := http.NewRequestWithContext(ctx, r.Method, target.String(), r.Body)
	if err != nil {
		return nil, err
	}
	if r.JSON != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	if r.Auth != "" {
		req.Header.Set(AuthHeader, r.Auth)
	}
	res, err := c.RoundTrip(req)
	if err != nil {
		return nil, UnreachableError{err}
	}
	if res.StatusCode/100 == 2 {
		return res.Body, nil
	}
	defer res.Body.Close()
	body, _ := io.ReadAll(io.LimitReader(res.Body, MaxResponse)) // the status says enough without it
	return nil, ErrorIn(res.StatusCode, body)
}

// Call decodes the response into out, unless that is nil.
func (c Client) Call(ctx context.Context, r Request, out any) error {
	body, err := c.Open(ctx, r)
	if err != nil {
		return err
	}
	defer body.Close()
	data, err := io.ReadAll(io.LimitReader(body, MaxResponse+1))
	if len(data) > MaxResponse {
		err = fmt.Errorf("it has more than %d MiB", MaxResponse>>20)
	}
	if err == nil && out != nil {
		err = json.Unmarshal(data, out)
	}
	if err != nil {
		return fmt.Errorf("cannot read the response of the Docker engine: %w", err)
	}
	return nil
}

// Stream reads the progress of a push, a pull or a load, and returns the error that it reports.
func (c Client) Stream(ctx context.Context, r Request) error {
	body, err := c.Open(ctx, r)
	if err != nil {
		return err
	}
	defer body.Close()
	limited := &io.LimitedReader{R: body}
	messages := json.NewDecoder(limited)
	for {
		limited.N = MaxResponse
		var message struct{ ErrorDetail struct{ Message string } }
		err = messages.Decode(&message)
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case message.ErrorDetail.Message != "":
			return errors.New(message.ErrorDetail.Message)
		}
	}
}
