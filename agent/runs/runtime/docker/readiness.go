package docker

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/pkg/stdcopy"

	"github.com/slipway-ci/slipway/agent/runs/stepinit"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// maxCheckPause is the longest pause between two readiness checks.
	maxCheckPause = 500 * time.Millisecond
	// checkTimeout keeps one hung check from using up a long readiness timeout.
	checkTimeout = 30 * time.Second
	// maxCheckOutput is how much output of a check is read.
	maxCheckOutput = 64 << 10
)

// checkService returns why a running service is not ready, or "".
func (r *Runtime) checkService(ctx context.Context, c container.InspectResponse, ready ci.Readiness) string {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	switch health := c.State.Health; {
	case len(ready.Command) > 0:
		code, output, err := r.exec(ctx, c.ID, ready.Command)
		if err != nil {
			return "cannot run its check: " + err.Error()
		}
		if code != 0 {
			return strings.TrimSuffix(fmt.Sprintf("its check exited with code %d: %s", code, output), ": ")
		}
	case ready.TCP != 0:
		if !r.listens(ctx, c, ready.TCP) {
			return fmt.Sprintf("port %d does not accept connections from other containers", ready.TCP)
		}
	case health != nil && health.Status != container.Healthy:
		return "its image's HEALTHCHECK reports " + health.Status
	}
	return ""
}

// listens connects to the container's network address, because a server that listens on
// loopback only is of no use to the step. It connects from inside the container if it can:
// the agent has no route to the networks of a rootless or remote engine.
func (r *Runtime) listens(ctx context.Context, c container.InspectResponse, port int) bool {
	endpoint := c.NetworkSettings.Networks[string(c.HostConfig.NetworkMode)]
	if endpoint == nil {
		return false
	}
	address := net.JoinHostPort(endpoint.IPAddress, strconv.Itoa(port))
	if findMount(c.Mounts, initTarget) == nil {
		reached, _ := stepinit.Reach(address)
		return reached
	}
	code, _, err := r.exec(ctx, c.ID, []string{initTarget, stepinit.ReachVerb, address})
	return err == nil && code == 0
}

// exec runs a command in a container, and returns its exit code and last line of output.
func (r *Runtime) exec(ctx context.Context, id string, argv []string) (code int, lastLine string, err error) {
	made, err := r.api().ContainerExecCreate(ctx, id, container.ExecOptions{Cmd: argv, AttachStdout: true, AttachStderr: true})
	if err != nil {
		return 0, "", err
	}
	conn, err := r.api().ContainerExecAttach(ctx, made.ID, container.ExecAttachOptions{})
	if err != nil {
		return 0, "", err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, conn.Close)()
	var out bytes.Buffer
	_, err = stdcopy.StdCopy(&out, &out, io.LimitReader(conn.Reader, maxCheckOutput))
	// Output that was cut could end in a part of a secret, which masking would not recognize.
	if rest, _ := io.Copy(io.Discard, conn.Reader); err == nil && rest == 0 {
		text := strings.TrimSpace(out.String())
		lastLine = text[strings.LastIndexByte(text, '\n')+1:]
	}
	for pause := engineBackoff(); ; {
		state, err := r.api().ContainerExecInspect(ctx, made.ID)
		if err != nil || !state.Running {
			return state.ExitCode, lastLine, err
		}
		if err := pause.Sleep(ctx); err != nil {
			return 0, "", err
		}
	}
}
