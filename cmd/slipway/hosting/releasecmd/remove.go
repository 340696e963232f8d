package releasecmd

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
)

func removeCommand(env *cli.Env) *cobra.Command {
	var req pb.DeleteReleasesRequest
	var keep int32
	cmd := &cobra.Command{
		Use:     "rm [RELEASE...]",
		Aliases: []string{"remove"},
		Short:   "Delete old releases and free the space of their images",
		Long: `Delete the named releases, or with --keep all but the newest. No rollback or promotion can
deploy them afterwards. Their images are deleted too, unless a tag, a run or another
release needs them. It also works for a removed service, and needs the role admin in the tenant.

A release is never deleted while it runs, rolls out, has an open promotion or is the last
verified one of an environment. The command asks before it deletes, unless you pass --yes.`,
		Example: `  slipway release rm r3 r4
  slipway release rm --service web --keep 5 --dry-run`,
		Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			byName := len(args) > 0
			byAge := cmd.Flags().Changed("keep")
			if byName == byAge {
				return cli.Usagef("either name the releases to delete, such as r12, or use --keep N")
			}
			if byAge {
				req.Keep = &keep
			}
			req.Releases = args
			res, err := remove(cmd.Context(), env, &req)
			if err != nil {
				return err
			}
			return printRemoval(env, res, req.GetDryRun())
		},
	}
	serviceview.ServiceFlag(cmd, &req.Service)
	cmd.Flags().Int32Var(&keep, "keep", 0, "delete all releases but the newest `N` and those in use")
	cmd.Flags().BoolVar(&req.DryRun, "dry-run", false, "show which releases would be deleted, and delete nothing")
	return cmd
}

// remove deletes exactly the releases that the user has confirmed, even if a new one arrives meanwhile.
func remove(ctx context.Context, env *cli.Env, req *pb.DeleteReleasesRequest) (*pb.DeleteReleasesResponse, error) {
	client, err := cli.Service(env, slipwayv1connect.NewReleaseServiceClient)
	if err != nil {
		return nil, err
	}
	name, err := serviceview.DefaultService(ctx, req.GetService())
	if err != nil {
		return nil, err
	}
	plan, err := client.DeleteReleases(ctx, &pb.DeleteReleasesRequest{
		Tenant: env.Tenant, Service: name, Releases: req.GetReleases(), Keep: req.Keep, DryRun: true,
	})
	if err != nil || req.GetDryRun() || len(plan.GetDeleted()) == 0 {
		return plan, err
	}
	err = env.Confirm(ctx, "permanently delete "+deletedNames(plan)+", which no promotion or rollback can then deploy")
	if err != nil {
		return nil, err
	}
	res, err := client.DeleteReleases(ctx, &pb.DeleteReleasesRequest{Tenant: env.Tenant, Service: plan.GetService(), Releases: plan.GetDeleted()})
	if err != nil {
		return nil, err
	}
	res.Skipped = plan.GetSkipped()
	return res, nil
}

func deletedNames(res *pb.DeleteReleasesResponse) string {
	return strings.Join(res.GetDeleted(), ", ") + " of " + res.GetService()
}

func printRemoval(env *cli.Env, res *pb.DeleteReleasesResponse, dryRun bool) error {
	var lines []string
	switch {
	case len(res.GetDeleted()) == 0:
		lines = append(lines, res.GetService()+" has no release to delete")
	case dryRun:
		lines = append(lines, "would delete "+deletedNames(res))
	default:
		lines = append(lines, fmt.Sprintf("deleted %s, and freed %s", deletedNames(res), ci.Size(res.GetFreedBytes())))
	}
	for _, skipped := range res.GetSkipped() {
		lines = append(lines, fmt.Sprintf("%s stays: it %s", skipped.GetName(), skipped.GetReason()))
	}
	lines = append(lines, res.GetWarnings()...)
	return env.Print(res, strings.Join(res.GetDeleted(), "\n"), env.Line("%s", strings.Join(lines, "\n")))
}
