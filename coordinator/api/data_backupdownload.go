package api

import (
	"bufio"
	"context"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/coordinator/data/backups"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/runs/logpath"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const backupChunk = 256 << 10

// DownloadBackup commits an audit entry and then streams a backup's data.
func (b backupService) DownloadBackup(
	ctx context.Context, req *pb.DownloadBackupRequest, stream *connect.ServerStream[pb.DownloadBackupResponse],
) error {
	t, err := b.findTransfer(ctx, b.a.cfg.Store.View(), req.GetTenant(), req.GetId())
	if err != nil {
		return err
	}
	if err := b.a.propose(ctx, "", &state.RecordBackupDownload{ID: t.ID}); err != nil {
		return err
	}
	out := bufio.NewWriterSize(chunkWriter(func(data []byte) error {
		if err := extendDeadline(ctx, b.a.sendTimeout); err != nil {
			return err
		}
		return stream.Send(&pb.DownloadBackupResponse{Data: data})
	}), backupChunk)
	if err := backups.Read(ctx, b.a.cfg.Vault, b.a.cfg.Backups, logpath.Backups(b.a.cfg.Root), t, out); err != nil {
		return err
	}
	return out.Flush()
}

// chunkWriter sends what is written in pieces of at most backupChunk.
type chunkWriter func([]byte) error

func (send chunkWriter) Write(p []byte) (int, error) {
	for sent := 0; sent < len(p); sent += backupChunk {
		if err := send(p[sent:min(sent+backupChunk, len(p))]); err != nil {
			return sent, err
		}
	}
	return len(p), nil
}
