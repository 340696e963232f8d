package volumecmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
)

type client = slipwayv1connect.BackupServiceClient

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
redis resource is ENV/SERVICE--RESOURCE/data. A volume keeps its last 10 manual backups.
If no instance can run the dump, as after the service's removal, the backup copies the files.`,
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
	var all bool
	cmd := &cobra.Command{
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
			req.AllKinds = all
			res, err := backups.ListBackups(cmd.Context(), req)
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetBackups(), (*pb.Backup).GetId, func() error { return printBackups(env, res) })
		},
	}
	cmd.Flags().BoolVar(&all, "all", false, "also list trial restores, moves and upgrades")
	return cmd
}

func remarks(b *pb.Backup) string {
	notes := []string{b.GetError(), b.GetStage(), b.GetWarning()}
	if b.GetVerifiedAt() != nil {
		notes = append(notes, "verified "+render.Ago(b.GetVerifiedAt(), time.Now()))
	}
	if b.GetVerifyError() != "" {
		notes = append(notes, "the trial restore failed: "+b.GetVerifyError())
	}
	from := b.GetCoversFrom().AsTime().Add(time.Second) // the format cuts fractions off
	if until := b.GetCoversUntil().AsTime(); until.After(from) {
		notes = append(notes, "covers "+from.Format(time.RFC3339)+" to "+until.Format(time.RFC3339))
	}
	if b.GetAt() != nil {
		notes = append(notes, "to "+b.GetAt().AsTime().Format(time.RFC3339))
	}
	discarded := b.GetDiscardedAfter()
	if discarded != nil {
		notes = append(notes, "has discarded writes after "+discarded.AsTime().Format(time.RFC3339))
	}
	return strings.Join(slices.DeleteFunc(notes, func(note string) bool { return note == "" }), "; ")
}

func printBackups(env *cli.Env, res *pb.ListBackupsResponse) error {
	var rows [][]string
	for _, b := range res.GetBackups() {
		rows = append(rows, []string{
			b.GetId(), b.GetVolume(), b.GetKind(), b.GetState(), cmp.Or(b.GetRelease(), "-"), ci.Size(b.GetStoredBytes() + b.GetWalBytes()),
			render.Ago(b.GetStartedAt(), time.Now()), render.OneLine(remarks(b)),
		})
	}
	if err := render.Table(env.Out, []string{"ID", "VOLUME", "KIND", "STATE", "RELEASE", "SIZE", "STARTED", "NOTE"}, rows); err != nil {
		return err
	}
	if res.GetTruncated() {
		fmt.Fprintln(env.Err, "older backups are not listed; name a volume to see them")
	}
	if res.GetQuotaBytes() > 0 {
		fmt.Fprintf(env.Out, "\nthe tenant's backups use %s of %s\n", ci.Size(res.GetUsedBytes()), ci.Size(res.GetQuotaBytes()))
	}
	return nil
}

// report follows a transfer until it ends, prints it, and returns an error unless it succeeded.
func report(ctx context.Context, env *cli.Env, backups client, b *pb.Backup, detach bool) error {
	if detach {
		return env.Print(b, b.GetId(), env.Line("started %s; see `slipway volume backups %s --all`", serviceview.TransferTitle(b), b.GetVolume()))
	}
	b, err := serviceview.FollowTransfer(ctx, env, backups, b)
	if err != nil {
		return err
	}
	if failure := serviceview.TransferFailure(b); failure != nil {
		return cmp.Or(env.Print(b, b.GetId(), func() error { return nil }), failure)
	}
	return env.Print(b, b.GetId(),
		env.Line("%s succeeded: %s of data, %s stored", serviceview.TransferTitle(b), ci.Size(b.GetDataBytes()), ci.Size(b.GetStoredBytes())))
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
		Short: "Stop a backup, restore, move or upgrade, and leave the volume unchanged",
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
