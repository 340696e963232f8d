package instance

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/mount"

	"github.com/slipway-ci/slipway/shared/data/volumesync"
	"github.com/slipway-ci/slipway/shared/service"
)

// withOnlyVolume returns the job's assignment with no other volume than the job's.
func (t *transfer) withOnlyVolume() *service.Assignment {
	a := t.job.Assignment
	a.Volumes = []service.VolumeMount{t.job.Volume}
	return &a
}

func (t *transfer) createVolume(ctx context.Context) error {
	defer signal(t.m.changed)
	return t.m.volumes.createCopies(ctx, t.withOnlyVolume())
}

// restore fills a new volume from a backup. It never touches a volume that exists.
func (t *transfer) restore(ctx context.Context) error {
	if err := t.createVolume(ctx); err != nil {
		return err
	}
	trial := t.job.Kind == service.TransferVerify
	if trial {
		if err := t.checkSpace(ctx); err != nil {
			return err
		}
	}
	if err := t.fill(ctx); err != nil {
		return err
	}
	if t.job.Revision == 0 {
		return nil
	}
	format := t.job.Method.Format
	if format == service.FormatFiles && t.job.Assignment.Config.Runs == service.Postgres {
		server, err := t.serverSidecar(ctx, postgresOpenScript)
		if err != nil {
			return err
		}
		return t.runScript(ctx, server, nil)
	}
	if format == service.FormatDump || (trial && format == service.FormatFiles) {
		return t.checkFiles(ctx, trial)
	}
	return nil
}

func (t *transfer) fill(ctx context.Context) error {
	method := t.job.Method
	var command *sidecar
	var err error
	switch {
	case method.Format == service.FormatPostgresBase:
		return t.recoverBase(ctx)
	case method.Format == string(service.Postgres):
		command, err = t.serverSidecar(ctx, postgresLoadScript)
	case method.Format == string(service.Redis):
		command, err = t.serverSidecar(ctx, redisLoadScript)
	case len(method.Restore) > 0:
		command, err = t.restoreSidecar(ctx, withPipefail(method.Restore), method.AppendImageCommand)
	case t.job.Revision > 0:
		return t.withVolumeTool(ctx, func(tool *volumesync.Client) error { return t.download(ctx, tool, t.job.Stored) })
	}
	if err != nil {
		return err
	}
	return t.stream.Download(ctx, t.job.Identity, t.job.Stored, func(r io.Reader) error {
		switch {
		case command == nil:
			return t.extract(ctx, r)
		case method.Format == service.FormatDump: // its output can be data
			return t.m.engine.runSidecar(ctx, command, r, io.Discard)
		}
		return t.runScript(ctx, command, r)
	})
}

// restoreSidecar has the image, user, variables, files and limits of an instance, but only the new volume and no network.
func (t *transfer) restoreSidecar(ctx context.Context, argv []string, appendImageCommand bool) (*sidecar, error) {
	img, err := t.m.engine.inspectImage(ctx, t.imageID)
	if err != nil {
		return nil, err
	}
	a := t.withOnlyVolume()
	mounts, err := t.mountsOf(ctx, a, img)
	if err != nil {
		return nil, err
	}
	if appendImageCommand {
		argv = slices.Concat(argv, imageCommand(img))
	}
	secrets := t.job.Credentials.Secrets
	s := newSidecar("the restore command", t.imageID, argv, mounts).like(a, secrets)
	s.prepare = func(ctx context.Context, name string) error { return t.m.engine.putFiles(ctx, name, a, secrets) }
	return s, nil
}

// mountsOf returns the mounts that an instance would have. No container may use the volumes.
func (t *transfer) mountsOf(ctx context.Context, a *service.Assignment, img *image.InspectResponse) ([]mount.Mount, error) {
	// This worker never runs. If the agent crashes, the next one finds its record with WantStop and deletes it.
	w := newWorker(t.m, record{Assignment: *a}, false)
	defer t.m.store.remove(a.ID)
	return w.arrangeVolumes(ctx, a, img)
}

func (t *transfer) inspect(ctx context.Context) (reply volumesync.Reply, err error) {
	err = t.withVolumeTool(ctx, func(tool *volumesync.Client) error {
		reply, err = tool.Call(volumesync.Request{Op: volumesync.Inspect}, nil, nil)
		return err
	})
	return reply, err
}

// checkSpace keeps a trial restore from filling the disk of the service. Indexes and WAL are not in a dump.
func (t *transfer) checkSpace(ctx context.Context) error {
	const reserve = 256 << 20
	need := t.job.Bytes + reserve
	switch {
	case t.job.WAL != nil:
		need += int64(t.job.WAL.End - t.job.WAL.Start)
	case t.job.Method.Format != service.FormatFiles:
		need += 2 * t.job.Bytes
	}
	found, err := t.inspect(ctx)
	if err == nil && found.Free < need {
		return fmt.Errorf("a trial restore needs %d MiB of disk space, and the host has %d MiB", need>>20, found.Free>>20)
	}
	return err
}

// checkFiles examines a restored volume. Only a trial opens SQLite databases, because that changes their files.
func (t *transfer) checkFiles(ctx context.Context, trial bool) error {
	found, err := t.inspect(ctx)
	if err != nil {
		return err
	}
	if found.Bytes == 0 && t.job.Method.Format == service.FormatDump {
		t.warn("the restore command left no data in the volume; check the dump and restore commands")
	}
	if !trial || len(found.SQLite) == 0 || t.job.Assignment.Image == "" {
		return nil
	}
	for i, name := range found.SQLite {
		found.SQLite[i] = path.Join(t.job.Volume.Path, name)
	}
	check, err := t.restoreSidecar(ctx, sqliteCheckScript.Command(found.SQLite...), false)
	if err != nil {
		return err
	}
	check.what = "the check"
	err = t.runScript(ctx, check, nil)
	if errors.Is(err, errNotStarted) && strings.Contains(err.Error(), "/bin/sh") { // such an image has no sqlite3 either
		return nil
	}
	return err
}
