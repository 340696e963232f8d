// Package opencmd implements `slipway open`.
package opencmd

import (
	"cmp"
	"context"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/runview"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/statuscmd"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
)

type opener struct {
	env *cli.Env
	cl  *slipway.Client

	service, sandbox string
	page, printOnly  bool
}

// Command returns `slipway open`.
func Command(env *cli.Env) *cobra.Command {
	o := opener{env: env}
	cmd := &cobra.Command{
		Use:   "open [TARGET]",
		Short: "Open a service, its page or a run in a browser",
		Long: `Open TARGET in a browser, and print its address. An environment opens the service's own URL
there. A service, a promotion, a run or RUN/STEP opens its page in the web UI.

Without TARGET, open the page of this directory's service, else its newest run, else the
home page. Without a display, as in a remote shell, the command only prints the address.`,
		Example: `  slipway open
  slipway open prod
  slipway open HEAD/test`,
		Args: cli.AtMost(1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if o.cl, err = env.Client(); err != nil {
				return err
			}
			address, err := o.address(cmd.Context(), strings.Join(args, ""))
			if err != nil {
				return err
			}
			return env.Open(cmd.Context(), address, o.printOnly)
		},
	}
	serviceview.ServiceFlag(cmd, &o.service)
	f := cmd.Flags()
	f.StringVar(&o.sandbox, "sandbox", "", "with an environment, open the sandbox with this `NAME`, such as pr-12")
	f.BoolVar(&o.page, "page", false, "with an environment, open the service's page there instead of its URL")
	f.BoolVar(&o.printOnly, "print", false, "print the address without opening a browser")
	return cmd
}

func (o *opener) address(ctx context.Context, target string) (string, error) {
	hosting := slipway.Service(o.cl, slipwayv1connect.NewHostingServiceClient)
	all, err := hosting.ListServices(ctx, &pb.ListServicesRequest{Tenant: o.env.Tenant})
	switch {
	case err != nil:
		return "", err
	case slices.Contains(all.GetEnvironments(), target):
		return o.inEnvironment(ctx, hosting, target)
	case o.sandbox != "" || o.page || o.service != "" && target != "":
		return "", cli.Usagef("--page, --sandbox, and --service with a TARGET need an environment; `slipway env ls` lists them")
	case target == "" && o.service == "":
		return o.here(ctx)
	}
	promotions := slipway.Service(o.cl, slipwayv1connect.NewPromotionServiceClient)
	name := cmp.Or(target, o.service)
	pipelines, err := promotions.ListPipelines(ctx, &pb.ListPipelinesRequest{Tenant: o.env.Tenant})
	switch {
	case err != nil:
		return "", err
	case slices.ContainsFunc(pipelines.GetPipelines(), func(p *pb.Pipeline) bool { return p.GetService() == name }):
		return o.pageAt(ctx, "services", name)
	case target == "":
		return "", ci.Errorf(ci.NotFound, "there is no service %q; `slipway service ls` lists them", name)
	}
	if res, err := promotions.GetPromotion(ctx, &pb.GetPromotionRequest{Id: target}); err == nil {
		return o.pageAt(ctx, "promotions", res.GetPromotion().GetId())
	}
	address, err := runview.FindPage(ctx, o.env, o.cl, target)
	if err != nil && ci.KindOf(err) == ci.NotFound && !strings.Contains(target, "/") {
		err = ci.Errorf(ci.NotFound, "%q is not an environment, a service or a promotion, and %w", target, err)
	}
	return address, err
}

func (o *opener) inEnvironment(ctx context.Context, hosting slipwayv1connect.HostingServiceClient, environment string) (string, error) {
	name, err := serviceview.DefaultService(ctx, o.service)
	if err != nil {
		return "", err
	}
	if name == "" {
		here, err := statuscmd.Read(ctx, o.env, o.cl, statuscmd.Scope{})
		if err != nil {
			return "", err
		}
		name = onlyService(here)
	}
	req := &pb.GetServiceRequest{Tenant: o.env.Tenant, Environment: environment, Service: name, Sandbox: o.sandbox}
	res, err := hosting.GetService(ctx, req)
	switch s := res.GetService(); {
	case err != nil:
		return "", err
	case o.page:
		return o.pageAt(ctx, "services", s.GetName(), "environments", environment)
	case s.GetUrl() == "":
		return "", ci.Errorf(ci.NotFound, "%s has no public URL in %s; use --page for its page, or `slipway service forward %[2]s`",
			s.GetName(), environment)
	default:
		return s.GetUrl(), nil
	}
}

// here returns the page that says most about the working directory.
func (o *opener) here(ctx context.Context) (string, error) {
	here, err := statuscmd.Read(ctx, o.env, o.cl, statuscmd.Scope{})
	switch {
	case err != nil:
		return "", err
	case here.Everything:
		return o.pageAt(ctx)
	case onlyService(here) != "":
		return o.pageAt(ctx, "services", onlyService(here))
	case len(here.Pipelines) > 1:
		return o.pageAt(ctx, "services")
	case len(here.Runs) > 0:
		return o.pageAt(ctx, "runs", closestRun(here).GetId())
	}
	return o.pageAt(ctx)
}

// closestRun returns the newest run of the current commit, else of the current branch, else of the repository.
func closestRun(r *statuscmd.Report) *pb.Run {
	if r.Clone == nil {
		return r.Runs[0]
	}
	i := slices.IndexFunc(r.Runs, func(run *pb.Run) bool { return run.GetSha() == r.Clone.Commit })
	if i < 0 {
		i = slices.IndexFunc(r.Runs, func(run *pb.Run) bool { return run.GetBranch() == r.Clone.Branch })
	}
	return r.Runs[max(i, 0)]
}

func onlyService(r *statuscmd.Report) string {
	if len(r.Pipelines) != 1 {
		return ""
	}
	return r.Pipelines[0].GetService()
}

func (o *opener) pageAt(ctx context.Context, path ...string) (string, error) {
	for i := range path {
		path[i] = url.PathEscape(path[i])
	}
	base, err := runview.WebURL(ctx, o.cl)
	return base + "/" + strings.Join(path, "/"), err
}
