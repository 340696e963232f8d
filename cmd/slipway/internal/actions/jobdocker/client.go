// Package jobdocker is the Docker client of a GitHub Actions job's runner. It uses the engine's API,
// so the runner's image needs no docker command.
package jobdocker

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/slipway-ci/slipway/internal/base/retry"
)

// Client reaches one engine, in that engine's own API version.
type Client struct{ http *http.Client }

// New returns a client of the engine at a Unix socket.
func New(socket string) *Client {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}
	return &Client{&http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}}
}

// open returns the body of a successful response. in is nil, an io.Reader or a value to send as JSON.
func (c *Client) open(ctx context.Context, method, target string, in any, header http.Header) (io.ReadCloser, error) {
	body, isStream := in.(io.Reader)
	if in != nil && !isStream {
		data, err := json.Marshal(in)
		if err != nil {
			return nil, err
		}
		body = bytes.NewReader(data)
	}
	req, err := http.NewRequestWithContext(ctx, method, "http://engine"+target, body)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/json")
	maps.Copy(req.Header, header)
	res, err := c.http.Do(req)
	if err != nil {
		return nil, err
	}
	if res.StatusCode < http.StatusBadRequest {
		return res.Body, nil
	}
	defer res.Body.Close()
	refusal := struct{ Message string }{res.Status}
	_ = json.NewDecoder(res.Body).Decode(&refusal) // the status is the fallback
	return nil, errors.New(refusal.Message)
}

// Call sends in and decodes the response into out. Both may be nil.
func (c *Client) Call(ctx context.Context, method, target string, in, out any) error {
	body, err := c.open(ctx, method, target, in, nil)
	if err != nil {
		return err
	}
	defer body.Close()
	if out == nil {
		return nil
	}
	return json.NewDecoder(body).Decode(out)
}

// Create creates a container and returns its ID.
func (c *Client) Create(ctx context.Context, spec *Container) (string, error) {
	var created struct{ ID string }
	query := url.Values{"name": {spec.Name}, "platform": {spec.Platform}}
	err := c.Call(ctx, http.MethodPost, "/containers/create?"+query.Encode(), spec.request(), &created)
	return created.ID, err
}

// Start starts a container.
func (c *Client) Start(ctx context.Context, id string) error {
	return c.Call(ctx, http.MethodPost, "/containers/"+id+"/start", nil, nil)
}

// Run starts a container, calls started, copies the output and returns the exit code.
func (c *Client) Run(ctx context.Context, id string, started func(), stdout, stderr io.Writer) (int, error) {
	stream, err := c.open(ctx, http.MethodPost, "/containers/"+id+"/attach?stream=1&stdout=1&stderr=1", nil, nil)
	if err != nil {
		return 0, err
	}
	defer stream.Close()
	if err := c.Start(ctx, id); err != nil {
		return 0, err
	}
	started()
	if err := copyFrames(stream, stdout, stderr); err != nil {
		return 0, err
	}
	var result struct{ StatusCode int }
	err = c.Call(ctx, http.MethodPost, "/containers/"+id+"/wait", nil, &result)
	return result.StatusCode, err
}

// Command is a process in a running container.
type Command struct {
	Cmd, Env         []string
	WorkingDir, User string
}

// Exec runs a command, copies its output and returns its exit code.
func (c *Client) Exec(ctx context.Context, id string, command Command, stdout, stderr io.Writer) (int, error) {
	request := struct {
		Command
		AttachStdout, AttachStderr bool
	}{command, true, true}
	var process struct {
		ID       string
		ExitCode *int
		Running  bool
	}
	if err := c.Call(ctx, http.MethodPost, "/containers/"+id+"/exec", request, &process); err != nil {
		return 0, err
	}
	stream, err := c.open(ctx, http.MethodPost, "/exec/"+process.ID+"/start", struct{}{}, nil)
	if err != nil {
		return 0, err
	}
	defer stream.Close()
	if err := copyFrames(stream, stdout, stderr); err != nil {
		return 0, err
	}
	for { // the stream can end before the process does
		if err := c.Call(ctx, http.MethodGet, "/exec/"+process.ID+"/json", nil, &process); err != nil {
			return 0, err
		}
		if !process.Running && process.ExitCode != nil {
			return *process.ExitCode, nil
		}
		if !retry.Pause(ctx, 20*time.Millisecond) {
			return 0, ctx.Err()
		}
	}
}

// Logs copies the last lines of a container's output.
func (c *Client) Logs(ctx context.Context, id string, lines int, out io.Writer) error {
	stream, err := c.open(ctx, http.MethodGet, "/containers/"+id+"/logs?stdout=1&stderr=1&tail="+strconv.Itoa(lines), nil, nil)
	if err != nil {
		return err
	}
	defer stream.Close()
	return copyFrames(stream, out, out)
}

// copyFrames splits a stream of frames. Each starts with its descriptor, three zeros and its length.
func copyFrames(stream io.Reader, stdout, stderr io.Writer) error {
	const headerSize = 8
	r := bufio.NewReader(stream)
	for {
		header, err := r.Peek(headerSize)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if err != nil || header[1] != 0 { // a terminal's output has no frames
			_, err = io.Copy(stdout, r)
			return err
		}
		out := stdout
		if header[0] == 2 {
			out = stderr
		}
		size := int64(binary.BigEndian.Uint32(header[4:]))
		_, _ = r.Discard(headerSize) // it is buffered
		if _, err := io.CopyN(out, r, size); err != nil {
			return err
		}
	}
}
