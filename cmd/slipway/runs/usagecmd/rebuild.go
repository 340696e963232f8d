package usagecmd

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
)

func rebuildCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "rebuild",
		Short: "Rebuild the daily summaries of all tenants from the archive",
		Long: `Read the runs of all tenants again, add what the daily summaries lack, and replace damaged ones.
The history of runs that have expired is kept. This needs a cluster administrator.
The rebuild continues if you interrupt the command.`,
		Example: "  slipway usage rebuild",
		Args:    cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("tenant") {
				return cli.Usagef("a rebuild covers all tenants; leave out --tenant")
			}
			r, err := rebuild(cmd.Context(), env)
			if err != nil {
				return err
			}
			warn(env, r.GetWarnings())
			if r.GetError() != "" {
				return ci.Errorf(ci.Unavailable, "the rebuild has stopped: %s", r.GetError())
			}
			return env.Print(r, r.GetId(), env.Line("rebuilt the history of %s from %s", render.Count(r.GetTenants(), "tenant"), render.Count(r.GetRuns(), "run")))
		},
	}
}

// rebuild starts a rebuild, and prints its progress until it has ended.
func rebuild(ctx context.Context, env *cli.Env) (*pb.UsageRebuild, error) {
	api, err := cli.Service(env, slipwayv1connect.NewUsageServiceClient)
	if err != nil {
		return nil, err
	}
	started, err := api.RebuildUsage(ctx, &pb.RebuildUsageRequest{})
	if err != nil {
		return nil, err
	}
	r := started.GetRebuild()
	shown := ""
	for !r.GetDone() {
		line := fmt.Sprintf("%d of %s done, %s read", r.GetTenantsDone(), render.Count(r.GetTenants(), "tenant"), render.Count(r.GetRuns(), "run"))
		if line != shown {
			fmt.Fprintln(env.Err, line)
			shown = line
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(time.Second):
		}
		res, err := api.GetUsageRebuild(ctx, &pb.GetUsageRebuildRequest{})
		if err != nil {
			return nil, err
		}
		r = res.GetRebuild()
		if r == nil {
			return nil, ci.Errorf(ci.Unavailable, "a change of leader has interrupted the rebuild; run the command again")
		}
	}
	return r, nil
}
