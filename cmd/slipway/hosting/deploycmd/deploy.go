// Package deploycmd implements `slipway deploy` and `slipway rollback`.
package deploycmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/delivery/promotionview"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/spec"
)

const (
	waitUsage       = "show the progress of the gates, rollout and verification, and exit with an error unless they succeed"
	breakGlassUsage = "bypass the gates in an emergency, if a policy allows it; needs --message and a later review"
)

// Command returns `slipway deploy`.
func Command(env *cli.Env) *cobra.Command {
	var req pb.DeployRequest
	var wait bool
	cmd := &cobra.Command{
		Use:   "deploy ENV",
		Short: "Deploy an image or a release to an environment",
		Long: `Create a release from the service file and an image, and roll it out. A tag is resolved
to a digest by the first host that pulls it. With --release, deploy an existing release
instead. The environment's gates apply. If the rollout fails, the previous release keeps serving.

A release waits if it lacks a volume or resource that the service has been using. To leave
that data behind, deploy the waiting release with --release.`,
		Example: `  slipway deploy beta --image registry.example.com/api:1.4 --wait
  slipway deploy beta -f db.yaml --image postgres:17
  slipway deploy prod --release r12 --wait`,
		Args: cli.Exactly(1, "the name of an environment"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := describeRelease(cmd.Context(), env, &req); err != nil {
				return err
			}
			deploys, err := cli.Service(env, slipwayv1connect.NewDeployServiceClient)
			if err != nil {
				return err
			}
			req.Environment, req.Tenant = args[0], env.Tenant
			res, err := deploys.Deploy(cmd.Context(), &req)
			if err != nil {
				return promotionview.Refusal(err)
			}
			warned := serviceview.Warned{}
			warned.ShowProblems(env, res.GetWarnings())
			return promotionview.ReportDeployment(cmd.Context(), env, res.GetPromotion(), res.GetDeployment(), wait, warned)
		},
	}
	f := cmd.Flags()
	f.StringVarP(&req.File, "file", "f", "", "service `FILE`, or - for standard input (default "+spec.ServicePath+")")
	f.StringVar(&req.Image, "image", "", "image `REF`, with a tag or digest")
	f.StringVar(&req.Release, "release", "", "deploy this existing `RELEASE`, such as r12")
	f.StringVarP(&req.Note, "message", "m", "", "`TEXT` for the history and the audit log")
	f.BoolVar(&wait, "wait", false, waitUsage)
	f.BoolVar(&req.BreakGlass, "break-glass", false, breakGlassUsage)
	serviceview.ServiceFlag(cmd, &req.Service)
	return cmd
}

// describeRelease completes a request with the service file, or with the service of --release.
func describeRelease(ctx context.Context, env *cli.Env, req *pb.DeployRequest) (err error) {
	if req.GetRelease() != "" {
		if req.GetFile() != "" || req.GetImage() != "" {
			return cli.Usagef("a release has its own image and service file; use --release without --image and --file")
		}
		req.File = "release " + req.GetRelease()
		req.Service, err = serviceview.DefaultService(ctx, req.GetService())
		return err
	}
	req.File = cmp.Or(req.GetFile(), serviceview.FilePath(ctx))
	text, err := env.ReadWorkflow(ctx, req.GetFile())
	if errors.Is(err, fs.ErrNotExist) {
		return cli.Usagef("there is no %s; name a service file with --file, or create it:\n\n  service: api\n  deploy:\n    port: 8080", req.GetFile())
	} else if err != nil {
		return fmt.Errorf("cannot read the service file: %w", errors.Unwrap(err))
	}
	file, problems := spec.ParseService(text, spec.Options{File: req.GetFile()})
	if file == nil {
		return problems
	}
	req.ServiceYaml = string(text)
	req.Contents, err = serviceview.Contents(req.GetFile(), file)
	return err
}

// RollbackCommand returns `slipway rollback`.
func RollbackCommand(env *cli.Env) *cobra.Command {
	var req pb.RollbackRequest
	var wait bool
	cmd := &cobra.Command{
		Use:   "rollback ENV",
		Short: "Restore a service's previous deployment",
		Long: `Restore the latest good deployment that differs from the current one, and verify it.
Another rollback goes further back. The before command does not run, and the data in volumes
is not changed. A warning names each service whose Depends-On lines need a change that the
rollback removes.

The service keeps the current secrets. To undo a faulty change of a secret, pass
--secrets previous, which restores the earlier deployment's versions.`,
		Example: `  slipway rollback prod --wait
  slipway rollback prod --to 41 -m "checkout errors"`,
		Args: cli.Exactly(1, "the name of an environment"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if req.GetSecrets() != "current" && req.GetSecrets() != "previous" {
				return cli.Usagef("cannot use --secrets %q: write current or previous", req.GetSecrets())
			}
			deploys, err := cli.Service(env, slipwayv1connect.NewDeployServiceClient)
			if err != nil {
				return err
			}
			req.Environment, req.Tenant = args[0], env.Tenant
			if req.Service, err = serviceview.DefaultService(cmd.Context(), req.GetService()); err != nil {
				return err
			}
			res, err := deploys.Rollback(cmd.Context(), &req)
			if err != nil {
				return promotionview.Refusal(err)
			}
			return promotionview.ReportDeployment(cmd.Context(), env, res.GetPromotion(), res.GetDeployment(), wait, serviceview.Warned{})
		},
	}
	f := cmd.Flags()
	f.Int32Var(&req.To, "to", 0, "restore the deployment with this `NUMBER` in the service's history")
	f.StringVar(&req.Secrets, "secrets", "current", "deploy these secret `VERSIONS`: current or previous")
	f.StringVarP(&req.Note, "message", "m", "", "`TEXT` for the history and the audit log")
	f.BoolVar(&wait, "wait", false, waitUsage)
	f.BoolVar(&req.BreakGlass, "break-glass", false, breakGlassUsage)
	serviceview.ServiceFlag(cmd, &req.Service)
	return cmd
}
