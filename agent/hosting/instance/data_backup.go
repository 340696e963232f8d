package instance

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/pkg/stdcopy"

	"github.com/slipway-ci/slipway/shared/data/volumesync"
	"github.com/slipway-ci/slipway/shared/service"
)

func (t *transfer) backUp(ctx context.Context) error {
	// The engine would create a missing volume, and the backup would be empty.
	if err := t.m.volumes.ensure(ctx, t.withOnlyVolume(), true); err != nil {
		return err
	}
	method := t.job.Method
	if method.Format == service.FormatPostgresBase {
		return t.baseBackup(ctx)
	}
	revised := t.job.Revision > 0
	return t.stream.Upload(ctx, t.job.Recipient, func(w io.Writer) error {
		switch {
		case revised && method.Format == string(service.Postgres):
			return t.dumpDatabase(ctx, postgresDumpScript, w)
		case revised && method.Format == string(service.Redis):
			return t.dumpDatabase(ctx, redisDumpScript, w)
		case len(method.Dump) > 0:
			return t.dump(ctx, w)
		case revised:
			return t.readFiles(ctx, w)
		}
		t.warn("the files were read while the service ran, so they may not be of one moment")
		return t.archive(ctx, w)
	})
}

// killDump ends a dump command that has been abandoned, because it may hold locks.
func (t *transfer) killDump(ctx context.Context, variable string) {
	if t.m.cfg.Tool == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), exitTimeout)
	defer cancel()
	a := &t.job.Assignment
	beside := func(s *sidecar) {
		s.cfg.User = a.Config.User
		s.host.PidMode = container.PidMode("container:" + containerName(a.ID))
	}
	err := t.withTool(ctx, nil, beside, func(tool *volumesync.Client) error {
		_, err := tool.Call(volumesync.Request{Op: volumesync.Kill, Variable: variable}, nil, nil)
		return err
	})
	if err != nil {
		t.m.cfg.Log.Warn("cannot end an abandoned dump command", "service", a.Key, "error", err)
	}
}

// dump runs the dump command in the instance.
func (t *transfer) dump(ctx context.Context, w io.Writer) error {
	e := t.m.engine
	variable := "SLIPWAY_DUMP=" + rand.Text()
	command := t.job.Method.Dump
	if t.job.Method.Format == service.FormatDump {
		command = withPipefail(command)
	}
	p, err := e.exec(ctx, t.job.Assignment.ID, container.ExecOptions{Cmd: command, Env: []string{variable}})
	if err != nil {
		return fmt.Errorf("cannot start the dump command: %w", err)
	}
	defer p.Close()
	defer context.AfterFunc(ctx, p.Close)()
	// The engine reports a missing program on standard output.
	stdout, stderr := &lastBytes{}, &lastBytes{}
	if _, err := stdcopy.StdCopy(io.MultiWriter(w, stdout), stderr, p.Reader); err != nil {
		p.Close()
		t.killDump(ctx, variable)
		return fmt.Errorf("cannot read the dump: %w", err)
	}
	code, err := e.exitCode(ctx, p.id)
	switch {
	case err != nil:
		return fmt.Errorf("the exit code of the dump command is unknown: %w", err)
	case code != 0 && strings.HasPrefix(string(stdout.data), "OCI runtime exec failed"):
		return fmt.Errorf("cannot start the dump command%s", stdout)
	case code != 0:
		return fmt.Errorf("the dump command exited with code %d%s", code, stderr)
	}
	return nil
}

// lastBytes keeps the end of a command's output for an error message.
type lastBytes struct {
	data []byte
	cut  bool
}

func (l *lastBytes) Write(p []byte) (int, error) {
	const size = 1 << 10
	l.cut = l.cut || len(l.data)+len(p) > size
	l.data = append(l.data, p[max(len(p)-size, 0):]...)
	l.data = l.data[:copy(l.data, l.data[max(len(l.data)-size, 0):])]
	return len(p), nil
}

// String returns the complete lines after a colon. A cut line could hold the end of a secret, which no masker finds.
func (l *lastBytes) String() string {
	text := string(l.data)
	if l.cut {
		_, text, _ = strings.Cut(text, "\n")
	}
	if text = strings.TrimSpace(text); text == "" {
		return ""
	}
	return ": " + text
}
