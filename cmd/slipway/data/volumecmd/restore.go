package volumecmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func restoreCommand(env *cli.Env) *cobra.Command {
	var req pb.StartRestoreRequest
	var at string
	var detach bool
	cmd := &cobra.Command{
		Use:   "restore ENV/SERVICE/NAME",
		Short: "Replace a volume's data by a backup",
		Long: `Restore a backup into a new volume. Only when that is complete does it replace the volume,
and the instance restarts. The replaced volume is kept for 7 days; see "slipway volume undo".
If the volume's host is lost, the restore uses another. The service need not be deployed.
Without flags, the command restores the latest state of the volume's current data, and not what
an earlier restore or undo has discarded. It asks for confirmation unless you pass --yes.`,
		Example: `  slipway volume restore prod/shop--db/data
  slipway volume restore prod/shop--db/data --at 2026-03-14T09:25:00+01:00
  slipway volume restore prod/shop--db/data --backup 7k2mq9xw`,
		Args: oneVolume,
		RunE: func(cmd *cobra.Command, args []string) error {
			req.Tenant = env.Tenant
			req.Volume = args[0]
			req.Confirm = args[0]
			req.IdempotencyKey = id.New()
			if cmd.Flags().Changed("at") {
				target, err := parseTime(at)
				if err != nil {
					return err
				}
				req.At = timestamppb.New(target)
			}
			return restore(cmd.Context(), env, &req, detach)
		},
	}
	cmd.Flags().StringVar(&req.Backup, "backup", "", "restore the backup with this `ID`, or the end of one (default: the most recent)")
	cmd.Flags().StringVar(&at, "at", "", "restore a continuous backup to this RFC 3339 `TIME`")
	cmd.Flags().BoolVar(&req.Latest, "latest", false, "restore a continuous backup to the end of its WAL (default true without --backup)")
	cmd.Flags().StringVar(&req.Using, "using", "", "read the backup with the image and commands of this `SOURCE`: backup or current")
	cmd.Flags().StringVar(&req.Agent, "agent", "", "restore on the host with this `NAME`")
	cmd.Flags().BoolVar(&detach, "detach", false, "return as soon as the restore has started")
	cmd.MarkFlagsMutuallyExclusive("at", "latest")
	return cmd
}

// parseTime also accepts the forms in which PostgreSQL prints and logs a time. It never guesses a zone.
func parseTime(text string) (time.Time, error) {
	normal := strings.Replace(strings.ToUpper(strings.TrimSpace(text)), " UTC", "Z", 1)
	normal = strings.Replace(normal, " ", "T", 1)
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04:05Z07", "2006-01-02T15:04:05Z0700", "2006-01-02T15:04Z07:00"} {
		if t, err := time.Parse(layout, normal); err == nil {
			return t, nil
		}
	}
	return time.Time{}, cli.Usagef("--at: %q is not a time with a zone, such as 2026-03-14T08:25:00Z or 2026-03-14T09:25:00+01:00", text)
}

func restore(ctx context.Context, env *cli.Env, req *pb.StartRestoreRequest, detach bool) error {
	backups, err := backupClient(env)
	if err != nil {
		return err
	}
	source := "that of " + req.GetAt().AsTime().Format(time.RFC3339Nano)
	if req.GetAt() == nil {
		backup, err := chooseBackup(ctx, env, backups, req.GetVolume(), req.GetBackup())
		if err != nil {
			return err
		}
		if req.GetBackup() == "" {
			req.Latest = true
			req.At = backup.GetDiscardedAfter()
		}
		req.Backup = backup.GetId()
		taken := backup.GetStartedAt()
		if req.GetLatest() {
			taken = cmp.Or(req.GetAt(), backup.GetCoversUntil(), taken)
		}
		source = fmt.Sprintf("backup %s of %s", backup.GetId(), taken.AsTime().Format("2006-01-02 15:04 UTC"))
	} else if err := checkContinuous(ctx, env, backups, req.GetVolume()); err != nil {
		return err
	}
	if err := env.Confirm(ctx, "replace the data in volume "+req.GetVolume()+" by "+source); err != nil {
		return err
	}
	res, err := backups.StartRestore(ctx, req)
	if err != nil {
		return err
	}
	fmt.Fprintln(env.Err, "replacing the data by", source) // --yes skips the question that names it
	return report(ctx, env, backups, res.GetRestore(), detach)
}

// checkContinuous fails before the confirmation if the volume cannot be restored to a point in time.
func checkContinuous(ctx context.Context, env *cli.Env, backups client, volume string) error {
	req, err := listRequest(env, volume)
	if err != nil {
		return err
	}
	res, err := backups.ListBackups(ctx, req)
	if err == nil && !slices.ContainsFunc(res.GetBackups(), func(b *pb.Backup) bool { return b.GetFormat() == service.FormatPostgresBase }) {
		return ci.Errorf(ci.NotFound, "--at needs `backup: continuous`, and volume %s has no such backup; see `slipway volume backups`", volume)
	}
	return err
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
	slices.SortStableFunc(found, func(a, b *pb.Backup) int { return b.GetCoversUntil().AsTime().Compare(a.GetCoversUntil().AsTime()) })
	latest := slices.IndexFunc(found, (*pb.Backup).GetLatest)
	if latest < 0 && suffix == "" && found[0].GetDiscardedAfter() != nil {
		return nil, cli.Usagef("all backups have data that a restore or an undo has discarded, so choose with --backup; the newest is %s", found[0].GetId())
	}
	found = found[max(latest, 0):]
	// The newest backup of a volume that has started empty, as after a loss, is rarely the one that is meant.
	origin := func(b *pb.Backup) string { return cmp.Or(b.GetOrigin(), b.GetVolumeId()) }
	earlier := slices.IndexFunc(found, func(b *pb.Backup) bool { return origin(b) != origin(found[0]) })
	restored := origin(found[0]) != found[0].GetVolumeId() || slices.ContainsFunc(res.GetBackups(), func(b *pb.Backup) bool {
		return b.GetKind() == "restore" && b.GetVolumeId() == found[0].GetVolumeId()
	})
	if earlier > 0 && !restored {
		return nil, cli.Usagef("the volume was created again, so choose with --backup: %s (%s) is the newest backup, "+
			"and %s (%s) is the last one of the earlier data",
			found[0].GetId(), ci.Size(found[0].GetDataBytes()), found[earlier].GetId(), ci.Size(found[earlier].GetDataBytes()))
	}
	return found[0], nil
}

func verifyCommand(env *cli.Env) *cobra.Command {
	var backup string
	var detach bool
	cmd := &cobra.Command{
		Use:   "verify ENV/SERVICE/NAME",
		Short: "Check a backup by restoring it into a scratch volume",
		Long: `Restore a backup into a scratch volume, check the result and delete it. The service is not
affected. Slipway also does this for the first backup of a volume, and for one each week.`,
		Args: oneVolume,
		RunE: func(cmd *cobra.Command, args []string) error {
			backups, err := backupClient(env)
			if err != nil {
				return err
			}
			volumes, err := cli.Service(env, slipwayv1connect.NewVolumeServiceClient)
			if err != nil {
				return err
			}
			req := &pb.VerifyBackupRequest{Tenant: env.Tenant, Volume: args[0], Backup: backup, IdempotencyKey: id.New()}
			res, err := volumes.VerifyBackup(cmd.Context(), req)
			if err != nil {
				return err
			}
			return report(cmd.Context(), env, backups, res.GetTrial(), detach)
		},
	}
	cmd.Flags().StringVar(&backup, "backup", "", "check the backup with this `ID`, or the end of one (default: the most recent)")
	cmd.Flags().BoolVar(&detach, "detach", false, "return as soon as the trial restore has started")
	return cmd
}
