// Package releasecmd implements `slipway release`.
package releasecmd

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

// Command returns `slipway release`.
func Command(env *cli.Env) *cobra.Command {
	return cli.Noun("release", "Inspect, block and delete the releases of a service",
		listCommand(env), showCommand(env), blockCommand(env), unblockCommand(env), removeCommand(env))
}

func listCommand(env *cli.Env) *cobra.Command {
	var req pb.ListReleasesRequest
	cmd := &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List a service's releases and where they run",
		Args:    cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			hosting, err := serviceview.Hosting(env)
			if err != nil {
				return err
			}
			req.Tenant = env.Tenant
			if req.Service, err = serviceview.DefaultService(cmd.Context(), req.GetService()); err != nil {
				return err
			}
			res, err := hosting.ListReleases(cmd.Context(), &req)
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetReleases(), (*pb.Release).GetName, func() error {
				var rows [][]string
				for _, r := range res.GetReleases() {
					rows = append(rows, []string{
						r.GetName(), serviceview.Short(cmp.Or(r.GetImage(), "-")), serviceview.WithRef(serviceview.Short(cmp.Or(r.GetCommit(), "-")), r.GetRef()),
						cmp.Or(strings.Join(r.GetEnvironments(), ", "), "-"), render.Ago(r.GetCreatedAt(), time.Now()), r.GetCreatedBy(),
						cmp.Or(render.Text(r.GetRunName()), "-"), cmp.Or(render.Author(r.GetChange()), "-"),
						cmp.Or(render.Cell(env.Out, render.Subject(r.GetChange()), 50), "-"), env.Style(env.Out).Red(r.GetFailure()),
					})
				}
				header := []string{"RELEASE", "IMAGE", "COMMIT", "RUNS IN", "CREATED", "BY", "RUN", "AUTHOR", "SUBJECT", "FAILURE"}
				return render.Table(env.Out, header, rows)
			})
		},
	}
	serviceview.ServiceFlag(cmd, &req.Service)
	cmd.Flags().Int32Var(&req.Limit, "limit", 20, "list at most `N` releases; 0 lists all")
	return cmd
}

func showCommand(env *cli.Env) *cobra.Command {
	var req pb.GetReleaseRequest
	var provenance bool
	cmd := &cobra.Command{
		Use:   "show [RELEASE]",
		Short: "Show a release and its deployments; the default is the newest",
		Example: `  slipway release show r12
  slipway release show r12 --provenance > r12.intoto.jsonl`,
		Args: cli.AtMost(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			hosting, err := serviceview.Hosting(env)
			if err != nil {
				return err
			}
			req.Release, req.Tenant = strings.Join(args, ""), env.Tenant
			if req.Service, err = serviceview.DefaultService(cmd.Context(), req.GetService()); err != nil {
				return err
			}
			if provenance {
				return printProvenance(cmd.Context(), env, &req)
			}
			res, err := hosting.GetRelease(cmd.Context(), &req)
			if err != nil {
				return err
			}
			return env.Print(res, res.GetRelease().GetName(), func() error { return printRelease(env, res) })
		},
	}
	serviceview.ServiceFlag(cmd, &req.Service)
	cmd.Flags().BoolVar(&provenance, "provenance", false,
		"print the signed in-toto provenance statement as a DSSE envelope; -o json adds the statement and the public key")
	return cmd
}

func printProvenance(ctx context.Context, env *cli.Env, req *pb.GetReleaseRequest) error {
	images, err := cli.Service(env, slipwayv1connect.NewImageServiceClient)
	if err != nil {
		return err
	}
	res, err := images.GetProvenance(ctx, &pb.GetProvenanceRequest{Tenant: req.GetTenant(), Service: req.GetService(), Release: req.GetRelease()})
	if err != nil {
		return err
	}
	return env.Print(res, res.GetEnvelope(), func() error {
		_, err := fmt.Fprintln(env.Out, res.GetEnvelope())
		return err
	})
}

func printRelease(env *cli.Env, res *pb.GetReleaseResponse) error {
	r, run := res.GetRelease(), res.GetRelease().GetRun()
	if r.GetRunName() != "" {
		run += " (" + render.Text(r.GetRunName()) + ")"
	}
	deleted := ""
	if r.GetDeletedAt() != nil {
		deleted = render.Ago(r.GetDeletedAt(), time.Now()) + " by " + r.GetDeletedBy()
	}
	serviceview.Fields(env.Out,
		"Release", fmt.Sprintf("%s of %s (tenant %s)", r.GetName(), r.GetService(), r.GetTenant()), "Image", r.GetImage(), "Digest", r.GetDigest(),
		"Platforms", strings.Join(r.GetPlatforms(), ", "),
		"Repository", r.GetRepo(), "Branch", r.GetBranch(), "Ref", r.GetRef(), "Commit", r.GetCommit(),
		"Subject", render.Subject(r.GetChange()), "Author", render.Author(r.GetChange()),
		"Run", run, "Trust", r.GetTrust(), "Failure", r.GetFailure(),
		"Pipeline", strings.Join(r.GetPipeline(), ", "), "Runs in", strings.Join(r.GetEnvironments(), ", "),
		"Manual input", render.OneLine(strings.Join(r.GetManualInputs(), "; ")),
		"Created", render.Ago(r.GetCreatedAt(), time.Now())+" by "+r.GetCreatedBy(), "Deleted", deleted)
	if len(res.GetDeployments()) == 0 {
		return nil
	}
	fmt.Fprintln(env.Out)
	return serviceview.Deployments(env, res.GetDeployments(), func(d *pb.Deployment) string {
		return fmt.Sprintf("%d in %s", d.GetNumber(), serviceview.Place(d))
	})
}
