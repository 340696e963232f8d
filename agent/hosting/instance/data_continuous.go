package instance

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"time"

	"github.com/docker/docker/api/types/container"

	"github.com/slipway-ci/slipway/agent/data/wal"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/data/volumesync"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// walInterval is the pause between two uploads of WAL.
	walInterval = 2 * time.Second
	// walUploadLimit ends an upload during an outage, so that the cause is reported and the next one starts without backoff.
	walUploadLimit = 30 * time.Second
)

// withSession calls use with a connection to the job's database.
func (t *transfer) withSession(ctx context.Context, use func(*wal.Session) error) error {
	process, err := t.m.engine.exec(ctx, t.job.Assignment.ID, container.ExecOptions{Cmd: wal.Command, AttachStdin: true})
	if err != nil {
		return fmt.Errorf("cannot connect to the database: %w", err)
	}
	p := newStreams(ctx, process.HijackedResponse)
	err = use(wal.NewSession(p.conn.Conn, p.stdout, t.job.Backup))
	_, _ = io.WriteString(p.conn.Conn, "\\q\n") // it may have exited
	p.close()
	if errors.Is(err, io.EOF) {
		return fmt.Errorf("the connection to the database has ended%s", &p.stderr)
	}
	return err
}

// baseBackup uploads a base backup, and leaves a slot that keeps the WAL from its start.
func (t *transfer) baseBackup(ctx context.Context) error {
	var archive *service.WALArchive
	err := t.withSession(ctx, func(s *wal.Session) (err error) {
		archive, err = s.Begin(t.job.Archiving)
		return err
	})
	if err != nil {
		return err
	}
	err = t.stream.Upload(ctx, t.job.Recipient, func(w io.Writer) error { return t.dumpDatabase(ctx, postgresBaseBackupScript, w) })
	if err != nil {
		// If this fails, the next base backup drops the slot.
		_ = within(context.WithoutCancel(ctx), callTimeout, func(ctx context.Context) error { return t.withSession(ctx, (*wal.Session).Drop) })
		return err
	}
	archive.From = time.Now()
	archive.Until = t.began // the base backup has at least this; the first chunk covers From
	archive.VolumeID = t.job.Volume.ID
	t.note(func(s *service.TransferStatus) { s.WAL = archive })
	return nil
}

// archiveWAL uploads WAL until the archive is closed or an error occurs. The leader then starts another job.
func (t *transfer) archiveWAL(ctx context.Context) error {
	archive := *t.job.WAL
	archive.Error = ""
	report := func() { t.note(func(s *service.TransferStatus) { s.WAL = new(archive) }) }
	upload := func(chunk []byte) (int, error) {
		limited, cancel := context.WithTimeoutCause(ctx, walUploadLimit, errors.New("the bucket does not accept uploads"))
		defer cancel()
		return t.stream.PutChunk(limited, t.job.Recipient, chunk)
	}
	return t.withSession(ctx, func(s *wal.Session) error {
		s.WithSettings = t.job.Revision > 1
		var released uint64
		advanced := func() error {
			report()
			recorded := t.order.Load().Recorded
			if recorded <= released {
				return nil
			}
			released = recorded
			return s.Release(recorded)
		}
		for {
			closing := t.order.Load().Close
			err := s.CatchUp(&archive, upload, advanced)
			if closing || errors.Is(err, wal.ErrBroken) {
				archive.VolumeID = ""
				report()
				return errors.Join(err, s.Drop())
			}
			if err != nil {
				return err
			}
			if !retry.Pause(ctx, walInterval) {
				return context.Cause(ctx)
			}
		}
	})
}

// recoverBase writes a base backup and its WAL to the volume, and lets a private server replay them.
func (t *transfer) recoverBase(ctx context.Context) error {
	server, err := t.serverSidecar(ctx, postgresRecoverScript)
	if err != nil {
		return err
	}
	var end uint64
	write := func(w io.Writer) error {
		dir := &wal.Directory{Out: tar.NewWriter(w), Name: path.Base(t.job.Assignment.Env["PGDATA"])}
		dir.AllWAL = t.job.Kind == service.TransferVerify
		err := t.stream.Download(ctx, t.job.Identity, t.job.Stored, dir.AddBase)
		if err == nil && t.job.WAL != nil {
			end, err = dir.AddWAL(t.job.WAL, t.stream.Chunks(ctx, t.job.Identity, t.job.Chunks), t.job.At)
		}
		if err == nil {
			err = dir.AddSettings()
		}
		if err != nil {
			return err
		}
		return dir.Out.Close()
	}
	err = t.withVolumeTool(ctx, func(tool *volumesync.Client) error { return t.receive(tool, write) })
	if err != nil {
		return err
	}
	server.cfg.Env = append(server.cfg.Env, "SLIPWAY_END="+wal.FormatLSN(end))
	if !t.job.At.IsZero() {
		server.cfg.Env = append(server.cfg.Env, "SLIPWAY_TARGET="+t.job.At.UTC().Format("2006-01-02 15:04:05.000000"))
	}
	return t.runScript(ctx, server, nil)
}
