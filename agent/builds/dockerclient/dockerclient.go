// Package dockerclient configures Docker's client library for commands, and prepares its errors and
// progress streams for users.
package dockerclient

import (
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/client"
)

// New returns a client of the engine at host, which has the form of DOCKER_HOST. It negotiates the API
// version unless an option sets one. It ignores the DOCKER_* variables, which a workflow can set, and keeps
// no idle connections, so it needs no Close.
func New(host string, options ...client.Opt) (*client.Client, error) {
	transport := &http.Transport{DisableKeepAlives: true}
	defaults := []client.Opt{
		client.WithHTTPClient(&http.Client{Transport: transport}), client.WithHost(host), client.WithAPIVersionNegotiation(),
	}
	api, err := client.NewClientWithOpts(append(defaults, options...)...)
	transport.Proxy = nil // WithHost sets it for TCP
	return api, err
}

// Unavailable reports whether a call got no complete response, or status 503.
func Unavailable(err error) bool {
	_, failed := errors.AsType[*url.Error](err)
	_, broken := errors.AsType[streamError](err)
	return failed || broken || client.IsErrConnectionFailed(err) || errdefs.IsUnavailable(err)
}

// Cause returns the engine's own message, or the transport's error, and nil for nil. It removes the
// library's prefixes and the request's URL, which can hold build arguments.
func Cause(err error) error {
	if err == nil {
		return nil
	}
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return failed.Err
	}
	if message, ok := strings.CutPrefix(err.Error(), "Error response from daemon: "); ok {
		return errors.New(message)
	}
	if rest, ok := strings.CutPrefix(err.Error(), "request returned "); ok { // a response without a usable body
		status, _, _ := strings.Cut(rest, " for API route")
		return errors.New(status)
	}
	_, cause, quotesURL := strings.Cut(err.Error(), `": `)
	if quotesURL && client.IsErrConnectionFailed(err) { // a malformed response
		return errors.New(cause)
	}
	return err
}

// Message is an element of the progress stream of a pull, a push or a build.
type Message struct {
	ID, Status, Stream string
	Aux                json.RawMessage
}

// streamError is a failure to read a progress stream.
type streamError struct{ error }

func (e streamError) Unwrap() error { return e.error }

// ReadProgress passes the messages of a stream to each, and closes it. It returns the error that ends the stream, if any.
func ReadProgress(body io.ReadCloser, each func(Message)) error {
	defer body.Close()
	decoder := json.NewDecoder(body)
	for {
		var m struct {
			Message
			Error       string
			ErrorDetail struct{ Message string }
		}
		err := decoder.Decode(&m)
		failure := cmp.Or(m.ErrorDetail.Message, m.Error)
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return streamError{err}
		case failure != "":
			return errors.New(failure)
		}
		each(m.Message)
	}
}
