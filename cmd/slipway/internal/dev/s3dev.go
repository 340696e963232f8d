package dev

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/internal/cli"
	"github.com/slipway-ci/slipway/shared/objectstore/s3dev"
)

// S3Command is the embedded S3 server by itself, to try a cluster with. It is
// no store for anything that matters: one process, one disk.
func S3Command(env *cli.Env) *cobra.Command {
	cfg := s3dev.Config{Region: Region}
	cmd := &cobra.Command{
		Use:   "s3dev",
		Short: "A small S3 server on one folder, to try a cluster with",
		Long: `Run an S3 server on a folder, for trying things on one machine: nothing is kept
twice. Its keys are those of AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.`,
		Args: cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg.AccessKey, cfg.SecretKey = os.Getenv("AWS_ACCESS_KEY_ID"), os.Getenv("AWS_SECRET_ACCESS_KEY")
			cfg.Region = cmp.Or(os.Getenv("AWS_REGION"), cfg.Region)
			if cfg.Dir == "" || cfg.AccessKey == "" || cfg.SecretKey == "" {
				return cli.Usagef("name the folder with --data, and the keys in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
			}
			return runS3Server(cmd.Context(), env, cfg)
		},
	}
	f := cmd.Flags()
	f.StringVar(&cfg.Dir, "data", "", "folder of the objects")
	f.StringVar(&cfg.Listen, "listen", "127.0.0.1:0", "address to serve at; port 0 takes a free one")
	f.StringVar(&cfg.Bucket, "bucket", Bucket, "bucket, made when it is not there")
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
