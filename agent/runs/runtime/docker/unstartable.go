package docker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/container"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/stepinit"
)

// unstartable reports whether the engine could not execute a container's command.
func unstartable(c container.InspectResponse) bool {
	return c.State != nil && c.State.Status == container.StateCreated && c.State.Error != "" &&
		(c.State.ExitCode == 126 || c.State.ExitCode == 127)
}

// explainExecFailure adds a message to exit code 126 or 127 if the engine's log shows that the init
// could not execute the command.
func (r *Runtime) explainExecFailure(ctx context.Context, e runtime.Exit, c container.InspectResponse) (runtime.Exit, error) {
	last, err := r.lastStderrLine(ctx, c.ID)
	if err != nil && (isUnavailable(ctx, err) || ctx.Err() != nil) {
		return e, err
	}
	// If the log is unreadable, only the exit code is reported.
	if why, ok := strings.CutPrefix(last, stepinit.Unstarted); ok && len(wrappedCommand(c)) > 0 {
		what := wrappedCommand(c)[0]
		e.Message = unstartableText(c, what, strings.TrimPrefix(why, strconv.Quote(what)+": "))
	}
	return e, nil
}

// lastStderrLine returns the last line of an exited container's stderr.
func (r *Runtime) lastStderrLine(ctx context.Context, id string) (string, error) {
	body, err := r.api().ContainerLogs(ctx, id, container.LogsOptions{ShowStderr: true, Timestamps: true, Tail: "1"})
	if err != nil {
		return "", err
	}
	rec, _, err := readFrame(body, nil)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return string(rec.Data), errors.Join(err, body.Close())
}

func unstartableText(c container.InspectResponse, what, why string) string {
	if i := strings.LastIndex(why, "exec: "); i >= 0 {
		why = why[i:]
	}
	why = strings.TrimSuffix(why, ": unknown")
	text := fmt.Sprintf("cannot start %s in image %s: %s", strconv.Quote(what), c.Config.Labels[labelImage], why)
	if len(c.Args) > 0 && c.Args[len(c.Args)-1] == scriptTarget {
		text += "; give `shell` an interpreter that the image has, or use `command`"
	}
	return text
}
