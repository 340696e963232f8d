package instance

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/mount"

	"github.com/slipway-ci/slipway/shared/service"
)

// loginInterval is how often the health check of PostgreSQL also logs in.
const loginInterval = 30 * time.Second

// isDatabase reports whether an assignment is the server of a resource.
func isDatabase(a *service.Assignment, kind service.DatabaseType) bool {
	return a.Config.Runs == kind && !a.Task
}

// checkLogin compares PostgreSQL's password and collations with the expected ones. Before a container first
// becomes healthy, it sets the password, which differs after a rotation, an undo or the recovery of a cluster.
func (k *checker) checkLogin(ctx context.Context) error {
	if !isDatabase(k.a, service.Postgres) || time.Now().Before(k.nextLogin) {
		return nil
	}
	starting := k.w.snapshot().Status.State == service.StateStarting
	mode := "report"
	if starting {
		mode = "reset"
	}
	ctx, cancel := context.WithTimeout(ctx, loginInterval)
	defer cancel()
	out, err := k.w.m.engine.output(ctx, k.a.ID, postgresCheckScript.Command(k.c.ip.String(), mode), k.w.passwordEnv()...)
	if err != nil && starting {
		return fmt.Errorf("cannot set the database's password: %w", err)
	}
	k.nextLogin = time.Now().Add(loginInterval)
	k.database = nil
	for _, warning := range scriptWarnings(out) {
		k.database = append(k.database, service.DatabaseWarning+warning)
	}
	return nil
}

// serving returns the worker of a key's running replica, or nil.
func (m *Manager) serving(key service.Key) *worker {
	for _, w := range m.all() {
		rec := w.snapshot()
		if w.key == key && !rec.Assignment.Task && running(rec.Status.State) {
			return w
		}
	}
	return nil
}

func imageCommand(img *image.InspectResponse) []string {
	if img.Config == nil {
		return nil
	}
	return slices.Concat(img.Config.Entrypoint, img.Config.Cmd)
}

// clientSidecar runs a script beside a database's container, outside its memory limit.
func (t *transfer) clientSidecar(script dbScript, server string, volume service.VolumeMount) *sidecar {
	s := newSidecar("the dump command", t.imageID, script.Command(), []mount.Mount{mountAt(volume.ID, volume.Path, false)})
	s.like(&t.job.Assignment, t.job.Credentials.Secrets)
	s.addClientMemory()
	s.host.NetworkMode = container.NetworkMode("container:" + server)
	return s
}

func (t *transfer) dumpDatabase(ctx context.Context, script dbScript, w io.Writer) error {
	a := &t.job.Assignment
	err := t.m.engine.runSidecar(ctx, t.clientSidecar(script, containerName(a.ID), t.job.Volume), nil, w)
	if err != nil && a.Config.Resources.Memory > 0 && strings.Contains(err.Error(), "server closed the connection unexpectedly") {
		return fmt.Errorf("the server may have run out of memory, as it does for a value above a fifth of `memory`: %w", err)
	}
	return err
}

// serverSidecar runs a script on the new volume, with the image's command as its arguments.
func (t *transfer) serverSidecar(ctx context.Context, script dbScript) (*sidecar, error) {
	s, err := t.restoreSidecar(ctx, script.Command(), true)
	if err != nil {
		return nil, err
	}
	s.addClientMemory()
	if t.job.Kind == service.TransferVerify {
		s.cfg.Env = append(s.cfg.Env, "SLIPWAY_TRIAL=1")
	}
	return s, nil
}

// runScript runs a database script, and keeps its warnings.
func (t *transfer) runScript(ctx context.Context, s *sidecar, input io.Reader) error {
	var out lastBytes
	err := t.m.engine.runSidecar(ctx, s, input, &out)
	for _, warning := range scriptWarnings(string(out.data)) {
		t.warn(warning)
	}
	return err
}
