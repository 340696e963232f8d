// Package up implements `slipway up`.
package up

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/promotionview"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/serviceview"
	"github.com/slipway-ci/slipway/internal/project"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/id"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/spec"
)

// options are the flags of `slipway up`.
type options struct {
	service string
	port    uint16
	note    string
	noCache bool
}

// Command returns `slipway up`.
func Command(env *cli.Env) *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use:   "up [ENV]",
		Short: "Build this directory, deploy it and print its URL",
		Long: `Upload this directory, build its image on the fleet and deploy it through the gates of ENV,
by default the only development environment. Uncommitted changes are included. Files
that git ignores are not, nor are untracked .env files, node_modules and virtual environments.

Without .slipway/service.yaml, the service is named after the directory. Its port is the one
that the image exposes, and a Procfile's web process is its command. Without a Dockerfile,
a Go, Node or Python project is built with the one that "slipway init" would write.

The exit code is 1 if the build, a gate or the rollout fails, and 3 if one is canceled.
Ctrl-C cancels the build, but leaves a rollout running.`,
		Example: `  slipway up
  slipway up beta -m "try the new checkout"
  slipway up --service docs --port 3000 -o json`,
		Args: cli.AtMost(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return up(cmd.Context(), env, o, strings.Join(args, ""))
		},
	}
	f := cmd.Flags()
	f.StringVarP(&o.service, "service", "s", "", "`NAME` of the service, without a service file (default from the directory)")
	f.Uint16Var(&o.port, "port", 0, "`PORT` that the service listens on, without a service file (default from the image)")
	f.StringVarP(&o.note, "message", "m", "", "`TEXT` for the history and the audit log")
	f.BoolVar(&o.noCache, "no-cache", false, "build the image without the layer cache")
	return cmd
}

func up(ctx context.Context, env *cli.Env, o options, environment string) error {
	p, err := newPlan(ctx, o)
	if err != nil {
		return err
	}
	cl, err := env.Client()
	if err != nil {
		return err
	}
	if environment == "" {
		list, err := slipway.Service(cl, slipwayv1connect.NewEnvironmentServiceClient).ListEnvironments(ctx, &pb.ListEnvironmentsRequest{})
		if err != nil {
			return err
		}
		if environment, err = defaultEnvironment(list.GetEnvironments()); err != nil {
			return err
		}
	}
	deploys := slipway.Service(cl, slipwayv1connect.NewDeployServiceClient)
	req := &pb.DeployRequest{Environment: environment, Tenant: env.Tenant, ServiceYaml: p.serviceYAML, File: p.file, DryRun: true}
	req.Contents = p.contents
	checked, err := deploys.Deploy(ctx, req)
	if err != nil {
		return p.explain(err)
	}
	tenant := checked.GetRelease().GetTenant() // an existing service stays with its tenant
	if p.own == nil && o.service == "" {
		promotions := slipway.Service(cl, slipwayv1connect.NewPromotionServiceClient)
		list, err := promotions.ListPipelines(ctx, &pb.ListPipelinesRequest{Tenant: tenant, Service: p.name})
		if err != nil {
			return err
		}
		if err := checkGuessedName(list.GetPipelines()); err != nil {
			return err
		}
	}

	heading(env, "Building %s for %s", p.name, environment)
	notes(env, p.notes)
	for _, warning := range p.warnings {
		fmt.Fprintln(env.Err, "warning:", warning)
	}
	run, err := build(ctx, env, cl, p, tenant, o.noCache)
	if err != nil {
		return err
	}
	outputs := run.GetSteps()[0].GetOutputs()
	found, err := p.complete(o, ports(outputs[ci.BuildOutputPorts]), environment)
	if err != nil {
		return err
	}

	heading(env, "Deploying %s to %s", p.name, environment)
	notes(env, found)
	res, err := deploys.Deploy(ctx, &pb.DeployRequest{
		Environment: environment, Tenant: tenant, ServiceYaml: p.serviceYAML, File: p.file, Contents: p.contents,
		Image: outputs[ci.BuildOutputRef], Run: run.GetId(), Note: o.note, IdempotencyKey: id.New(),
	})
	if err != nil {
		return promotionview.Refusal(err)
	}
	warned := serviceview.Warned{}
	warned.ShowProblems(env, res.GetWarnings())
	if err := promotionview.ReportDeployment(ctx, env, res.GetPromotion(), res.GetDeployment(), true, warned); err != nil {
		return p.explain(err)
	}
	if !env.Quiet && env.Output == "table" {
		logs := fmt.Sprintf("see its output with: slipway service logs %s --service %s", environment, p.name)
		fmt.Fprintln(env.Err, env.Style(env.Err).Dim(logs))
	}
	return nil
}

// checkGuessedName refuses to replace a linked repository's service only because a directory has its name.
func checkGuessedName(sameName []*pb.Pipeline) error {
	for _, p := range sameName {
		if p.GetSource() != "" {
			return cli.Usagef("cannot deploy as %[1]s: the name comes from this directory, but that service belongs to %[2]s\n"+
				"  use --service %[1]s to replace it anyway, or --service NAME to pick another name", p.GetService(), p.GetSource())
		}
	}
	return nil
}

// defaultEnvironment returns the only development environment.
func defaultEnvironment(all []*pb.Environment) (string, error) {
	var names, development []string
	for _, e := range all {
		names = append(names, e.GetName())
		if e.GetTier() == string(service.TierDevelopment) {
			development = append(development, e.GetName())
		}
	}
	switch {
	case len(development) == 1:
		return development[0], nil
	case len(development) > 1:
		return "", cli.Usagef("there are several development environments; run `slipway up ENV` with one of %s", strings.Join(development, ", "))
	case len(names) > 0:
		return "", cli.Usagef("there is no development environment; run `slipway up ENV` with one of %s", strings.Join(names, ", "))
	}
	return "", ci.Errorf(ci.NotFound, "there is no environment; an administrator can create one with `slipway env create dev`")
}

// complete finishes the plan with the ports that the built image exposes, and returns notes.
func (p *plan) complete(o options, exposed []int, environment string) ([]string, error) {
	if p.own != nil {
		if config := p.own.For(environment).Config; config.Port == 0 && config.Workflow == "" && len(exposed) > 0 {
			return []string{fmt.Sprintf("the image exposes port %d, but %s has no deploy.port, so the service gets no URL", exposed[0], p.file)}, nil
		}
		return nil, nil
	}
	s, err := p.project.Service(project.ServiceOptions{Name: p.name, Port: int(o.port), Exposed: exposed})
	if err != nil {
		return nil, err
	}
	if s.Port == 0 {
		return nil, cli.Usagef("cannot tell which port %s listens on: the image exposes none\n"+
			"  for a web service, add EXPOSE to the Dockerfile or use --port\n"+
			"  for a worker, run `slipway init`, which writes a %s without a port", p.name, spec.ServicePath)
	}
	p.serviceYAML = s.Text
	return s.Notes, nil
}

func ports(list string) (all []int) {
	for text := range strings.SplitSeq(list, ",") {
		if port, err := strconv.Atoi(text); err == nil {
			all = append(all, port)
		}
	}
	return all
}

func heading(env *cli.Env, format string, args ...any) {
	if !env.Quiet {
		fmt.Fprintln(env.Err, env.Style(env.Err).Bold(fmt.Sprintf(format, args...)))
	}
}

func notes(env *cli.Env, notes []string) {
	for _, note := range notes {
		if !env.Quiet {
			fmt.Fprintln(env.Err, "note:", note)
		}
	}
}
