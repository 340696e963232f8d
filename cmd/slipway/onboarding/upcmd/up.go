// Package upcmd implements `slipway up`.
package upcmd

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/delivery/promotionview"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/onboarding/project"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/spec"
)

// options are the flags of `slipway up`.
type options struct {
	service string
	port    uint16
	note    string
	noCache bool
	all     bool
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
a static site or a Go, Node, Bun, Python, Ruby, PHP, Java or Rust project is built with the
one that "slipway init" would write.

At the root of a monorepo, or of a Compose project that "slipway init" has converted, build
all services below it, and then deploy each one after its peers.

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
	f.StringVarP(&o.service, "service", "s", "", "`NAME` of one service below this directory, or of one without a service file")
	f.Uint16Var(&o.port, "port", 0, "`PORT` that the service listens on, without a service file (default from the image)")
	f.StringVarP(&o.note, "message", "m", "", "`TEXT` for the history and the audit log")
	f.BoolVar(&o.noCache, "no-cache", false, "build the image without the layer cache")
	f.BoolVar(&o.all, "all", false, "deploy the services below this directory, also if it is a service itself")
	return cmd
}

// deployer takes plans into one environment.
type deployer struct {
	env     *cli.Env
	client  *slipway.Client
	options options

	environment, tier string
}

func up(ctx context.Context, env *cli.Env, o options, environment string) error {
	if o.all && o.service != "" {
		return cli.Usagef("cannot use both --all and --service")
	}
	s, err := selectPlans(ctx, o)
	if err != nil {
		return err
	}
	d := &deployer{env: env, options: o, environment: environment}
	if err := d.connect(ctx); err != nil {
		return err
	}
	plans := inOrder(s.plans, d.environment)
	if s.several {
		heading(env, "Services, in order: %s", names(plans))
	}
	for _, p := range plans {
		if err := d.check(ctx, s, p); err != nil {
			return err
		}
	}
	for _, p := range plans { // a failed build must not leave some services updated
		heading(env, "Building %s for %s", p.name, d.environment)
		notes(env, p.notes)
		for _, warning := range p.warnings {
			fmt.Fprintln(env.Err, "warning:", warning)
		}
		p.run, err = build(ctx, env, d.client, p, p.tenant, o.noCache)
		if err != nil {
			return err
		}
	}
	if s.several {
		return d.deployAll(ctx, plans)
	}
	return d.deploy(ctx, env, plans[0])
}

// connect creates the client, and looks up the environment. The server reports one that does not exist.
func (d *deployer) connect(ctx context.Context) (err error) {
	d.client, err = d.env.Client()
	if err != nil {
		return err
	}
	list, err := slipway.Service(d.client, slipwayv1connect.NewEnvironmentServiceClient).ListEnvironments(ctx, &pb.ListEnvironmentsRequest{})
	if err == nil && d.environment == "" {
		d.environment, err = defaultEnvironment(list.GetEnvironments())
	}
	for _, e := range list.GetEnvironments() {
		if e.GetName() == d.environment {
			d.tier = e.GetTier()
		}
	}
	return err
}

// deployAll stops at the first failure. Its structured output is one document with the results so far.
func (d *deployer) deployAll(ctx context.Context, plans []*plan) (err error) {
	structured := d.env.Output != "table" && d.env.Output != "name"
	results := []json.RawMessage{}
	for i, p := range plans {
		var out bytes.Buffer
		env := *d.env
		if structured {
			env.Out = &out
			env.Output = "json"
		}
		err = d.deploy(ctx, &env, p)
		if out.Len() > 0 {
			results = append(results, out.Bytes())
		}
		if err != nil {
			fmt.Fprintf(env.Err, "stopped at %s; deployed: %s; not started: %s\n", p.name, names(plans[:i]), names(plans[i+1:]))
			break
		}
	}
	if !structured {
		return err
	}
	return cmp.Or(err, d.env.PrintValue(map[string]any{"services": results}, "", nil))
}

func names(plans []*plan) string {
	var all []string
	for _, p := range plans {
		all = append(all, p.name)
	}
	return cmp.Or(strings.Join(all, ", "), "none")
}

// deploy rolls out a built plan, and prints the result to env.
func (d *deployer) deploy(ctx context.Context, env *cli.Env, p *plan) error {
	steps := p.run.GetSteps()
	outputs := steps[len(steps)-1].GetOutputs() // the steps for its platforms come first
	found, err := p.complete(d.options, ports(outputs[ci.BuildOutputPorts]), d.environment)
	if err != nil {
		return err
	}
	heading(env, "Deploying %s to %s", p.name, d.environment)
	notes(env, found)
	res, err := slipway.Service(d.client, slipwayv1connect.NewDeployServiceClient).Deploy(ctx, &pb.DeployRequest{
		Environment: d.environment, Tenant: p.tenant, ServiceYaml: p.serviceYAML, File: p.file, Contents: p.contents,
		Image: outputs[ci.BuildOutputRef], Run: p.run.GetId(), Note: d.options.note, IdempotencyKey: id.New(),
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
		logs := fmt.Sprintf("see its output with: slipway service logs %s --service %s", d.environment, p.name)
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
	return "", ci.Errorf(ci.NotFound, "there is no environment; an administrator can create one with `slipway env create dev --tier development`")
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
