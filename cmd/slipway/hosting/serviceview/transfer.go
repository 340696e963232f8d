package serviceview

import (
	"context"
	"fmt"
	"path"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
)

// StartLimit is how long a transfer waits for its instance. It exceeds a database's stop and health limits.
const StartLimit = 15 * time.Minute

// TransferTitle names a backup, restore, trial restore or move.
func TransferTitle(b *pb.Backup) string {
	switch b.GetKind() {
	case "restore":
		return fmt.Sprintf("restore %s of %s on agent %s", b.GetId(), b.GetVolume(), b.GetAgent())
	case "verify":
		return fmt.Sprintf("trial restore %s of backup %s", b.GetId(), b.GetSource())
	case "move":
		return fmt.Sprintf("move %s of %s to agent %s", b.GetId(), path.Dir(b.GetVolume()), b.GetAgent())
	}
	return fmt.Sprintf("backup %s of %s", b.GetId(), b.GetVolume())
}

// FollowTransfer shows the progress of a transfer until it has ended and its instance serves.
func FollowTransfer(ctx context.Context, env *cli.Env, backups slipwayv1connect.BackupServiceClient, b *pb.Backup) (*pb.Backup, error) {
	ctx, progress := NewProgress(ctx, env)
	progress.Print("started " + TransferTitle(b))
	req := &pb.GetBackupRequest{Tenant: env.Tenant, Id: b.GetId(), WaitSeconds: PollSeconds}
	for !b.GetDone() || b.GetStarting() {
		switch {
		case b.GetStarting() && time.Since(b.GetFinishedAt().AsTime()) > StartLimit:
			return nil, &cli.ExitError{Code: cli.ExitFailed, Err: fmt.Errorf("%s has replaced the data, but no instance is healthy after %s; "+
				"see `slipway service show`", TransferTitle(b), StartLimit)}
		case b.GetStarting():
			progress.Print("the data is in place; waiting for the instance to start")
		case b.GetStage() != "":
			progress.Print(fmt.Sprintf("%s: read %s, delivered %s compressed", b.GetStage(), ci.Size(b.GetDataBytes()), ci.Size(b.GetStoredBytes())))
		case b.GetDataBytes() > 0 && b.GetTotalBytes() > 0:
			progress.Print(fmt.Sprintf("restored %s of %s", ci.Size(b.GetDataBytes()), ci.Size(b.GetTotalBytes())))
		case b.GetDataBytes() > 0:
			progress.Print(fmt.Sprintf("read %s, uploaded %s", ci.Size(b.GetDataBytes()), ci.Size(b.GetStoredBytes())))
		}
		res, err := backups.GetBackup(ctx, req)
		if err != nil {
			if ctx.Err() != nil && !env.Quiet && !b.GetDone() {
				fmt.Fprintf(env.Err, "it continues; stop it with `slipway volume cancel %s`\n", b.GetId())
			}
			return nil, err
		}
		b = res.GetBackup()
		req.Version = res.GetVersion()
	}
	if b.GetWarning() != "" {
		fmt.Fprintln(env.Err, "warning:", Lines(b.GetWarning()))
	}
	return b, nil
}

// TransferFailure returns the error of a transfer that has ended, or nil.
func TransferFailure(b *pb.Backup) error {
	if b.GetState() == "succeeded" {
		return nil
	}
	title := TransferTitle(b)
	if b.GetKind() == "restore" || b.GetKind() == "move" {
		title = "the volume is unchanged, because " + title
	}
	return &cli.ExitError{Code: cli.ExitFailed, Err: fmt.Errorf("%s failed: %s", title, Lines(b.GetError()))}
}
