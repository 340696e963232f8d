package volumecmd

import (
	"context"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/ci"
)

func downloadCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "download ID FILE",
		Short: "Save the decrypted data of a backup to a file",
		Long: `Save the data of a backup, decrypted and decompressed: SQL for postgres, an RDB file for redis,
the output of a dump command, or else a tar archive. The file is written only if the backup is
intact. This needs the tenant's admin, and is written to the audit log.`,
		Example: `  slipway volume download 01k3x7t2c9fq4m8w7k2mq9xw5d shop.sql`,
		Args:    cli.Exactly(2, "the ID of a backup and a file"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if _, err := os.Lstat(args[1]); err == nil {
				return cli.Usagef("%s already exists; name a new file", args[1])
			}
			var total int64
			err := atomicfile.WriteFunc(args[1], 0o600, func(w io.Writer) (err error) {
				total, err = download(cmd.Context(), env, args[0], w)
				return err
			})
			if err != nil {
				return err
			}
			return env.PrintValue(map[string]any{"file": args[1], "bytes": total}, args[1], env.Line("saved %s to %s", ci.Size(total), args[1]))
		},
	}
}

func download(ctx context.Context, env *cli.Env, id string, w io.Writer) (total int64, err error) {
	backups, err := backupClient(env)
	if err != nil {
		return 0, err
	}
	ctx, progress := serviceview.NewProgress(ctx, env)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := backups.DownloadBackup(ctx, &pb.DownloadBackupRequest{Tenant: env.Tenant, Id: id})
	if err != nil {
		return 0, err
	}
	defer func() { cancel(); _ = stream.Close() }()
	for shown := time.Now(); stream.Receive(); {
		n, err := w.Write(stream.Msg().GetData())
		if total += int64(n); err != nil {
			return total, err
		}
		if time.Since(shown) > 2*time.Second {
			shown = time.Now()
			progress.Print("downloaded " + ci.Size(total))
		}
	}
	return total, stream.Err()
}
