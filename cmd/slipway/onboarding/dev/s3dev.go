package dev

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/s3dev"
)

// S3Command is the embedded S3 server by itself, to try a cluster with. It is
// no store for anything that matters: one process, one disk.
func S3Command(env *cli.Env) *cobra.Command {
	cfg := s3dev.Config{Region: Region}
	cmd := &cobra.Command{
		Use:   "s3dev",
		Short: "Run a local S3 server for testing",
		Long: `Run an S3 server that stores its objects in one directory, without replication. Use it
to try a cluster on one machine. The server accepts the credentials in
AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.`,
		Example: `  slipway s3dev --data /tmp/s3 --listen 127.0.0.1:9000`,
		Args:    cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg.AccessKey, cfg.SecretKey = os.Getenv("AWS_ACCESS_KEY_ID"), os.Getenv("AWS_SECRET_ACCESS_KEY")
			cfg.Region = cmp.Or(os.Getenv("AWS_REGION"), cfg.Region)
			if cfg.Dir == "" || cfg.AccessKey == "" || cfg.SecretKey == "" {
				return cli.Usagef("set the directory with --data, and the keys in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
			}
			return runS3Server(cmd.Context(), env, cfg)
		},
	}
	f := cmd.Flags()
	f.StringVar(&cfg.Dir, "data", "", "store objects in `DIR` (required)")
	f.StringVar(&cfg.Listen, "listen", "127.0.0.1:0", "serve on `HOST:PORT`; port 0 selects a free port")
	f.StringVar(&cfg.Bucket, "bucket", Bucket, "serve this `BUCKET`, creating it if needed")
	return cmd
}

func runS3Server(ctx context.Context, env *cli.Env, cfg s3dev.Config) error {
	var told error
	err := s3dev.Run(ctx, cfg, func(endpoint string) {
		if env.Output == "table" {
			_, told = fmt.Fprintf(env.Out, "S3 is ready at %s, bucket %s, region %s\n", endpoint, cfg.Bucket, cfg.Region)
			return
		}
		raw, err := json.Marshal(map[string]any{"s3_endpoint": endpoint, "bucket": cfg.Bucket, "region": cfg.Region, "pid": os.Getpid()})
		if err == nil {
			_, err = fmt.Fprintf(env.Out, "%s\n", raw)
		}
		told = err
	})
	if err == nil && ctx.Err() != nil && !cli.Terminated(ctx) {
		return &cli.ExitError{Code: cli.ExitInterrupted}
	}
	if err == nil {
		err = told
	}
	return err
}
