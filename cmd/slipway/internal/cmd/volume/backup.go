package volume

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/internal/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/render"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/serviceview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/id"
)

type client = slipwayv1connect.BackupServiceClient

// startLimit is how long a restore waits for its instance. It exceeds a database's stop and health limits.
const startLimit = 15 * time.Minute

var oneVolume = cli.Exactly(1, "a volume as ENV/SERVICE/NAME")

func backupClient(env *cli.Env) (client, error) {
	return cli.Service(env, slipwayv1connect.NewBackupServiceClient)
}

func backupCommand(env *cli.Env) *cobra.Command {
	var detach bool
	cmd := &cobra.Command{
		Use:   "backup ENV/SERVICE/NAME",
		Short: "Back up a volume or a database now",
		Long: `Back up a volume to the cluster's bucket, and wait for the result. The volume of a postgres or
redis resource is ENV/SERVICE--RESOURCE/data. A volume keeps its last 10 manual backups.`,
		Example: `  slipway volume backup prod/shop--db/data`,
		Args:    oneVolume,
		RunE: func(cmd *cobra.Command, args []string) error {
			backups, err := backupClient(env)
			if err != nil {
				return err
			}
			res, err := backups.StartBackup(cmd.Context(),
				&pb.StartBackupRequest{Tenant: env.Tenant, Volume: args[0], IdempotencyKey: id.New()})
			if err != nil {
				return err
			}
			return report(cmd.Context(), env, backups, res.GetBackup(), detach)
		},
	}
	cmd.Flags().BoolVar(&detach, "detach", false, "return as soon as the backup has started")
	return cmd
}

// listRequest selects the backups of ENV[/SERVICE[/NAME]].
func listRequest(env *cli.Env, path string) (*pb.ListBackupsRequest, error) {
	parts := append(strings.Split(path, "/"), "", "")
	if len(parts) > 5 {
		return nil, cli.Usagef("name the volumes as ENV, ENV/SERVICE or ENV/SERVICE/NAME")
	}
	return &pb.ListBackupsRequest{Tenant: env.Tenant, Environment: parts[0], Service: parts[1], Name: parts[2]}, nil
}

func backupsCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "backups [ENV[/SERVICE[/NAME]]]",
		Short: "List backups and restores, newest first",
		Example: `  slipway volume backups prod/shop
  slipway volume backups prod/shop--db/data -o json`,
		Args: cli.AtMost(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			req, err := listRequest(env, strings.Join(args, ""))
			if err != nil {
				return err
			}
			backups, err := backupClient(env)
			if err != nil {
				return err
			}
			res, err := backups.ListBackups(cmd.Context(), req)
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetBackups(), (*pb.Backup).GetId, func() error { return printBackups(env, res) })
		},
	}
}

func size(bytes int64) string { return render.Size(float64(bytes)) }

func printBackups(env *cli.Env, res *pb.ListBackupsResponse) error {
	var rows [][]string
	for _, b := range res.GetBackups() {
		rows = append(rows, []string{
			b.GetId(), b.GetVolume(), b.GetKind(), b.GetState(), cmp.Or(b.GetRelease(), "-"), size(b.GetStoredBytes()),
			render.Ago(b.GetStartedAt(), time.Now()), render.OneLine(b.GetError()),
		})
	}
	if err := render.Table(env.Out, []string{"ID", "VOLUME", "KIND", "STATE", "RELEASE", "SIZE", "STARTED", "ERROR"}, rows); err != nil {
		return err
	}
	if res.GetTruncated() {
		fmt.Fprintln(env.Err, "older backups are not listed; name a volume to see them")
	}
	if res.GetQuotaBytes() > 0 {
		fmt.Fprintf(env.Out, "\nthe tenant's backups use %s of %s\n", size(res.GetUsedBytes()), size(res.GetQuotaBytes()))
	}
	return nil
}

func restoreCommand(env *cli.Env) *cobra.Command {
	var req pb.StartRestoreRequest
	var detach bool
	cmd := &cobra.Command{
		Use:   "restore ENV/SERVICE/NAME",
		Short: "Replace a volume's data by a backup",
		Long: `Restore a backup into a new volume. Only when that is complete and verified does it replace the
volume, whose data is then deleted, and the instance restarts. If the volume's host is lost, the
restore uses another. The command asks for confirmation unless you pass --yes.`,
		Example: `  slipway volume restore prod/shop--db/data
  slipway volume restore prod/shop--db/data --backup 7k2mq9xw --agent host-2`,
		Args: oneVolume,
		RunE: func(cmd *cobra.Command, args []string) error {
			backups, err := backupClient(env)
			if err != nil {
				return err
			}
			backup, err := chooseBackup(cmd.Context(), env, backups, args[0], req.GetBackup())
			if err != nil {
				return err
			}
			taken := backup.GetStartedAt().AsTime().UTC().Format("2006-01-02 15:04 UTC")
			what := fmt.Sprintf("permanently replace the data in volume %s by backup %s of %s", args[0], backup.GetId(), taken)
			if err := env.Confirm(cmd.Context(), what); err != nil {
				return err
			}
			req.Tenant, req.Volume, req.Confirm, req.Backup, req.IdempotencyKey = env.Tenant, args[0], args[0], backup.GetId(), id.New()
			res, err := backups.StartRestore(cmd.Context(), &req)
			if err != nil {
				return err
			}
			return report(cmd.Context(), env, backups, res.GetRestore(), detach)
		},
	}
	cmd.Flags().StringVar(&req.Backup, "backup", "", "restore the backup with this `ID`, or the end of one (default: the newest)")
	cmd.Flags().StringVar(&req.Agent, "agent", "", "restore on the host with this `NAME`, which moves the volume")
	cmd.Flags().BoolVar(&detach, "detach", false, "return as soon as the restore has started")
	return cmd
}

// chooseBackup finds the backup first, so that the user confirms exactly the one that is restored.
func chooseBackup(ctx context.Context, env *cli.Env, backups client, volume, suffix string) (*pb.Backup, error) {
	req, err := listRequest(env, volume)
	if err != nil || req.GetName() == "" {
		return nil, cli.Usagef("name the volume as ENV/SERVICE/NAME, as `slipway volume ls` does")
	}
	res, err := backups.ListBackups(ctx, req)
	if err != nil {
		return nil, err
	}
	var found []*pb.Backup
	for _, b := range res.GetBackups() {
		if b.GetKind() != "restore" && b.GetState() == "succeeded" && strings.HasSuffix(b.GetId(), strings.ToLower(suffix)) {
			found = append(found, b)
		}
	}
	switch {
	case len(found) == 0:
		return nil, ci.Errorf(ci.NotFound, "volume %s has no complete %s; see `slipway volume backups`", volume,
			strings.TrimSpace("backup "+suffix))
	case len(found) > 1 && suffix != "":
		return nil, cli.Usagef("%q matches several backups; give more of the ID", suffix)
	}
	// The newest backup of a volume that has started empty, as after a loss or an upgrade, is rarely the one that is meant.
	earlier := slices.IndexFunc(found, func(b *pb.Backup) bool { return b.GetVolumeId() != found[0].GetVolumeId() })
	restored := slices.ContainsFunc(res.GetBackups(), func(b *pb.Backup) bool {
		return b.GetKind() == "restore" && b.GetVolumeId() == found[0].GetVolumeId()
	})
	if earlier > 0 && !restored {
		return nil, cli.Usagef("the volume was created again, so choose with --backup: %s (%s) is the newest backup, "+
			"and %s (%s) is the last one of the earlier data",
			found[0].GetId(), size(found[0].GetDataBytes()), found[earlier].GetId(), size(found[earlier].GetDataBytes()))
	}
	return found[0], nil
}

// report follows a backup or restore until it ends, prints it, and returns an error unless it succeeded.
func report(ctx context.Context, env *cli.Env, backups client, b *pb.Backup, detach bool) error {
	title := fmt.Sprintf("backup %s of %s", b.GetId(), b.GetVolume())
	if b.GetKind() == "restore" {
		title = fmt.Sprintf("restore %s of %s on agent %s", b.GetId(), b.GetVolume(), b.GetAgent())
	}
	if detach {
		return env.Print(b, b.GetId(), env.Line("started %s; see `slipway volume backups %s`", title, b.GetVolume()))
	}
	ctx, progress := serviceview.NewProgress(ctx, env)
	progress.Print("started " + title)
	for req := (&pb.GetBackupRequest{Tenant: env.Tenant, Id: b.GetId(), WaitSeconds: serviceview.PollSeconds}); !b.GetDone() || b.GetStarting(); {
		if b.GetStarting() && time.Since(b.GetFinishedAt().AsTime()) > startLimit {
			return &cli.ExitError{Code: cli.ExitFailed, Err: fmt.Errorf("%s has replaced the data, but no instance is healthy after %s; "+
				"see `slipway service show`", title, startLimit)}
		} else if b.GetStarting() {
			progress.Print("the data is restored; waiting for the instance to restart")
		} else if total := b.GetTotalBytes(); b.GetDataBytes() > 0 && total > 0 {
			progress.Print(fmt.Sprintf("restored %s of %s", size(b.GetDataBytes()), size(total)))
		} else if b.GetDataBytes() > 0 {
			progress.Print(fmt.Sprintf("read %s, uploaded %s", size(b.GetDataBytes()), size(b.GetStoredBytes())))
		}
		res, err := backups.GetBackup(ctx, req)
		if err != nil {
			if ctx.Err() != nil && !env.Quiet && !b.GetDone() {
				fmt.Fprintf(env.Err, "it continues; stop it with `slipway volume cancel %s`\n", b.GetId())
			}
			return err
		}
		b, req.Version = res.GetBackup(), res.GetVersion()
	}
	if b.GetState() == "succeeded" {
		return env.Print(b, b.GetId(),
			env.Line("%s succeeded: %s of data, %s stored", title, size(b.GetDataBytes()), size(b.GetStoredBytes())))
	}
	if err := env.Print(b, b.GetId(), func() error { return nil }); err != nil {
		return err
	}
	if b.GetKind() == "restore" {
		title = "the volume is unchanged, because " + title
	}
	return &cli.ExitError{Code: cli.ExitFailed, Err: fmt.Errorf("%s failed: %s", title, serviceview.Lines(b.GetError()))}
}

func removeBackupCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "rm-backup ID",
		Short: "Permanently delete a backup",
		Long:  `Permanently delete a backup, even the last one of a volume. The command asks for confirmation unless you pass --yes.`,
		Args:  cli.Exactly(1, "the ID of a backup"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := env.Confirm(cmd.Context(), "permanently delete backup "+args[0]); err != nil {
				return err
			}
			return deleteBackup(cmd.Context(), env, &pb.DeleteBackupRequest{Id: args[0]}, "deleting backup")
		},
	}
}

func cancelCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "cancel ID",
		Short: "Stop a backup or restore, and leave the volume unchanged",
		Args:  cli.Exactly(1, "the ID of a backup or restore"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return deleteBackup(cmd.Context(), env, &pb.DeleteBackupRequest{Id: args[0], Cancel: true}, "canceled")
		},
	}
}

func deleteBackup(ctx context.Context, env *cli.Env, req *pb.DeleteBackupRequest, done string) error {
	backups, err := backupClient(env)
	if err != nil {
		return err
	}
	req.Tenant = env.Tenant
	res, err := backups.DeleteBackup(ctx, req)
	if err != nil {
		return err
	}
	return env.Print(res, req.GetId(), env.Line("%s %s", done, req.GetId()))
}
