// Package jobdocker is the Docker client of a GitHub Actions job's runner. It uses the engine's API,
// so the runner's image needs no docker command.
package jobdocker

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"net"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/docker/docker/api/types"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/versions"
	"github.com/docker/docker/client"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/slipway-ci/slipway/agent/builds/dockerclient"
	"github.com/slipway-ci/slipway/shared/base/retry"
)

// Client reaches one engine. Its errors are the engine's own messages.
type Client struct{ api *client.Client }

// New returns a client of the engine at a Unix socket. It does not connect yet.
func New(socket string) (*Client, error) {
	api, err := dockerclient.New("unix://" + socket)
	if err != nil {
		return nil, err
	}
	return &Client{api}, nil
}

// convert copies between two representations of the same JSON value.
func convert(from, into any) error {
	data, err := json.Marshal(from)
	if err != nil {
		return err
	}
	return json.Unmarshal(data, into)
}

// Ping returns an error if the engine does not answer.
func (c *Client) Ping(ctx context.Context) error {
	_, err := c.api.Ping(ctx)
	return dockerclient.Cause(err)
}

// CreateNetwork creates a bridge network.
func (c *Client) CreateNetwork(ctx context.Context, name string) error {
	_, err := c.api.NetworkCreate(ctx, name, network.CreateOptions{})
	return dockerclient.Cause(err)
}

// Create creates a container and returns its ID.
func (c *Client) Create(ctx context.Context, spec *Container) (string, error) {
	req := container.CreateRequest{NetworkingConfig: &network.NetworkingConfig{}}
	err := convert(spec.request(), &req)
	if err != nil {
		return "", err
	}
	engine, err := c.api.Ping(ctx)
	if err != nil {
		return "", dockerclient.Cause(err)
	}
	adaptToVersion(&req, engine.APIVersion)
	platform := &ocispec.Platform{OS: spec.Platform} // the library only joins the parts, and the engine parses them
	created, err := c.api.ContainerCreate(ctx, req.Config, req.HostConfig, req.NetworkingConfig, platform, spec.Name)
	return created.ID, dockerclient.Cause(err)
}

// adaptToVersion handles the two options that changed in API 1.44. Before it, the library refuses a start
// interval, which the engine would ignore. From it on, the library drops a MAC address outside an endpoint.
func adaptToVersion(req *container.CreateRequest, version string) {
	if versions.LessThan(version, "1.44") {
		if req.Healthcheck != nil {
			req.Healthcheck.StartInterval = 0
		}
		return
	}
	mac := req.MacAddress //nolint:staticcheck // older engines need the deprecated field
	if mac == "" {
		return
	}
	name := string(req.HostConfig.NetworkMode)
	endpoint := cmp.Or(req.NetworkingConfig.EndpointsConfig[name], &network.EndpointSettings{})
	endpoint.MacAddress = mac
	req.NetworkingConfig.EndpointsConfig = map[string]*network.EndpointSettings{name: endpoint}
}

// Start starts a container.
func (c *Client) Start(ctx context.Context, id string) error {
	return dockerclient.Cause(c.api.ContainerStart(ctx, id, container.StartOptions{}))
}

// Kill sends a signal to a container.
func (c *Client) Kill(ctx context.Context, id string, signal int) error {
	return dockerclient.Cause(c.api.ContainerKill(ctx, id, strconv.Itoa(signal)))
}

// Remove removes a container, even a running one, and its anonymous volumes.
func (c *Client) Remove(ctx context.Context, id string) error {
	return dockerclient.Cause(c.api.ContainerRemove(ctx, id, container.RemoveOptions{Force: true, RemoveVolumes: true}))
}

// Inspect decodes the engine's description of a container into a struct with the fields that the caller needs.
func (c *Client) Inspect(ctx context.Context, id string, into any) error {
	_, raw, err := c.api.ContainerInspectWithRaw(ctx, id, false)
	if err != nil {
		return dockerclient.Cause(err)
	}
	return json.Unmarshal(raw, into)
}

// List decodes the running containers into a slice of structs with the fields that the caller needs.
func (c *Client) List(ctx context.Context, into any) error {
	containers, err := c.api.ContainerList(ctx, container.ListOptions{})
	if err != nil {
		return dockerclient.Cause(err)
	}
	return convert(containers, into)
}

// Run starts a container, calls started, copies the output and returns the exit code.
func (c *Client) Run(ctx context.Context, id string, started func(), stdout, stderr io.Writer) (int, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := c.attach(ctx, func(api *client.Client) (types.HijackedResponse, error) {
		return api.ContainerAttach(ctx, id, container.AttachOptions{Stream: true, Stdout: true, Stderr: true})
	})
	if err != nil {
		return 0, err
	}
	if err := c.Start(ctx, id); err != nil {
		return 0, err
	}
	started()
	if err := copyFrames(stream, stdout, stderr); err != nil {
		return 0, cmp.Or(context.Cause(ctx), err)
	}
	exited, failed := c.api.ContainerWait(ctx, id, container.WaitConditionNotRunning)
	select {
	case result := <-exited:
		return int(result.StatusCode), nil
	case err := <-failed:
		return 0, dockerclient.Cause(err)
	}
}

// attach opens a stream that is closed when ctx ends. It uses a client with its own dialer, because the
// library ignores ctx once such a connection exists.
func (c *Client) attach(ctx context.Context, open func(*client.Client) (types.HijackedResponse, error)) (io.Reader, error) {
	dial := func(context.Context, string, string) (net.Conn, error) {
		conn, err := c.api.Dialer()(ctx)
		if err == nil {
			context.AfterFunc(ctx, func() { _ = conn.Close() })
		}
		return conn, err
	}
	api, err := dockerclient.New(c.api.DaemonHost(), client.WithVersion(c.api.ClientVersion()), client.WithDialContext(dial))
	if err != nil {
		return nil, err
	}
	stream, err := open(api)
	return stream.Reader, cmp.Or(context.Cause(ctx), err)
}

// Command is a process in a running container.
type Command struct {
	Cmd, Env         []string
	WorkingDir, User string
	Input            io.Reader // may be nil
	// Terminal, if set, gives the command one, and is called when the command has started.
	Terminal func(Resize)
}

// Resize changes the size of a command's terminal.
type Resize func(rows, columns uint32)

// copyStreams returns at the end of the command's output.
func (c Command) copyStreams(conn types.HijackedResponse, stdout, stderr io.Writer) (err error) {
	if c.Input != nil {
		var sending sync.WaitGroup // a read of the input cannot be interrupted, so nothing waits for it
		sending.Go(func() {
			_, _ = io.Copy(conn.Conn, c.Input) // the command need not read it
			_ = conn.CloseWrite()
		})
	}
	if c.Terminal != nil {
		_, err = io.Copy(stdout, conn.Reader)
	} else {
		err = copyFrames(conn.Reader, stdout, stderr)
	}
	if c.Input != nil && errors.Is(err, syscall.ECONNRESET) {
		return nil // the command has left input unread
	}
	return err
}

// Exec runs a command, copies its output and returns its exit code.
func (c *Client) Exec(ctx context.Context, id string, command Command, stdout, stderr io.Writer) (int, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	created, err := c.api.ContainerExecCreate(ctx, id, container.ExecOptions{
		Cmd: command.Cmd, Env: command.Env, WorkingDir: command.WorkingDir, User: command.User, AttachStdout: true, AttachStderr: true,
		AttachStdin: command.Input != nil, Tty: command.Terminal != nil,
	})
	if err != nil {
		return 0, dockerclient.Cause(err)
	}
	var conn types.HijackedResponse
	_, err = c.attach(ctx, func(api *client.Client) (types.HijackedResponse, error) {
		conn, err = api.ContainerExecAttach(ctx, created.ID, container.ExecAttachOptions{Tty: command.Terminal != nil})
		return conn, err
	})
	if err != nil {
		return 0, err
	}
	if command.Terminal != nil {
		command.Terminal(func(rows, columns uint32) {
			_ = c.api.ContainerExecResize(ctx, created.ID, container.ResizeOptions{Height: uint(rows), Width: uint(columns)}) // it may have exited
		})
	}
	err = command.copyStreams(conn, stdout, stderr)
	if err != nil {
		return 0, cmp.Or(context.Cause(ctx), err)
	}
	for { // the stream can end before the process does
		process, err := c.api.ContainerExecInspect(ctx, created.ID)
		if err != nil {
			return 0, dockerclient.Cause(err)
		}
		// The library decodes the null exit code of an unstarted process as 0.
		unstarted := process.Pid == 0 && process.ExitCode == 0
		if !process.Running && !unstarted {
			return process.ExitCode, nil
		}
		if !retry.Pause(ctx, 20*time.Millisecond) {
			return 0, ctx.Err()
		}
	}
}

// Logs copies the last lines of a container's output.
func (c *Client) Logs(ctx context.Context, id string, lines int, out io.Writer) error {
	stream, err := c.api.ContainerLogs(ctx, id, container.LogsOptions{ShowStdout: true, ShowStderr: true, Tail: strconv.Itoa(lines)})
	if err != nil {
		return dockerclient.Cause(err)
	}
	defer stream.Close()
	return copyFrames(stream, out, out)
}

// copyFrames splits a stream of frames. Each starts with its descriptor, three zeros and its length.
// Unlike the library's stdcopy, it accepts a terminal's output and reports a truncated frame.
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
