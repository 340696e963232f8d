package servicecmd

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func listCommand(env *cli.Env) *cobra.Command {
	var req pb.ListServicesRequest
	cmd := &cobra.Command{
		Use:     "ls [ENV]",
		Aliases: []string{"list"},
		Short:   "List services with their release and health",
		Args:    cli.AtMost(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			hosting, err := serviceview.Hosting(env)
			if err != nil {
				return err
			}
			req.Environment, req.Tenant = strings.Join(args, ""), env.Tenant
			res, err := hosting.ListServices(cmd.Context(), &req)
			if err != nil {
				return err
			}
			name := func(s *pb.Service) string {
				return strings.TrimSuffix(s.GetEnvironment()+"/"+s.GetName()+"/"+s.GetSandbox(), "/")
			}
			return cli.PrintList(env, res, res.GetServices(), name, func() error { return serviceview.Services(env, res.GetServices()) })
		},
	}
	cmd.Flags().StringVarP(&req.Service, "service", "s", "", "list only the service with this `NAME`")
	cmd.Flags().BoolVar(&req.Sandboxes, "sandboxes", false, "include sandboxes")
	return cmd
}

func showCommand(env *cli.Env) *cobra.Command {
	var t target
	var config bool
	cmd := &cobra.Command{
		Use:   "show ENV",
		Short: "Show a service's URL, release, instances, volumes and metrics",
		Example: `  slipway service show beta
  slipway service show prod --service billing -o json`,
		Args: oneEnvironment,
		RunE: func(cmd *cobra.Command, args []string) error {
			hosting, err := t.resolve(cmd.Context(), env, args[0])
			if err != nil {
				return err
			}
			res, err := hosting.GetService(cmd.Context(), &pb.GetServiceRequest{Environment: t.environment, Service: t.service, Sandbox: t.sandbox, Tenant: t.tenant})
			if err != nil {
				return err
			}
			return env.Print(res.GetService(), res.GetService().GetName(), func() error {
				if err := printService(env, res.GetService(), config); err != nil {
					return err
				}
				if err := printNames(cmd.Context(), env, res.GetService()); err != nil {
					return err
				}
				return t.showMetrics(cmd.Context(), env, res.GetService())
			})
		},
	}
	t.bind(cmd)
	cmd.Flags().BoolVar(&config, "config", false, "also show the configuration, with its defaults")
	return cmd
}

func printService(env *cli.Env, s *pb.Service, config bool) error {
	replicas := fmt.Sprintf("%d of %d healthy", s.GetHealthy(), s.GetReplicas())
	if s.GetScaled() {
		replicas += " (scaled manually)"
	}
	deployed := ""
	if d := s.GetCurrent(); d != nil {
		deployed = fmt.Sprintf("%s by %s (deployment %d)", render.Ago(d.GetFinishedAt(), time.Now()), serviceview.DeployedBy(d), d.GetNumber())
	}
	serviceview.Fields(env.Out,
		"Service", fmt.Sprintf("%s in %s (tenant %s)", s.GetName(), serviceview.Place(s), s.GetTenant()), "State", serviceview.State(s), "URL", s.GetUrl(),
		"Release", s.GetRelease(), "Image", s.GetImage(), "Commit", s.GetCommit(),
		"Subject", render.Subject(s.GetCurrent().GetChange()), "Author", render.Author(s.GetCurrent().GetChange()), "Replicas", replicas,
		"Processes", describeProcesses(s), "Deployed", deployed,
		"Verified", s.GetCurrent().GetVerification(), "Source", s.GetSource())
	serviceview.Fields(env.Out, "Canary", serviceview.Canary(cmp.Or(s.GetLatest(), s.GetCurrent())))
	printAutoscaling(env, s)
	switch d := s.GetLatest(); {
	case d == nil:
	case d.GetDone():
		fmt.Fprintf(env.Out, "\n%s %s: %s\n", serviceview.Title(d), d.GetPhase(), serviceview.Lines(d.GetReason()))
	default:
		fmt.Fprintf(env.Out, "\n%s: %s\n", serviceview.Title(d), serviceview.Stage(d))
	}
	if message := cmp.Or(s.GetVerdict().GetMessage(), s.GetMessage()); message != "" && message != s.GetLatest().GetReason() {
		fmt.Fprintf(env.Out, "\n%s\n", serviceview.Lines(message))
	}
	if len(s.GetWarnings()) > 0 {
		fmt.Fprintln(env.Out)
		serviceview.Warnings(env, env.Out, s.GetWarnings())
	}
	if len(s.GetOutdatedSecrets()) > 0 {
		fmt.Fprintln(env.Out)
		serviceview.OutdatedSecrets(env.Out, s.GetOutdatedSecrets())
	}
	if err := printRestarts(env, s.GetInstances()); err != nil {
		return err
	}
	var instances, settings [][]string
	for _, in := range s.GetInstances() {
		message, _, _ := strings.Cut(in.GetMessage(), "\n")
		instances = append(instances, []string{
			in.GetId(), in.GetRelease(), in.GetAgent(), cmp.Or(in.GetZone(), "-"), roleOf(in), in.GetState(),
			strconv.Itoa(int(in.GetRestarts())), render.Ago(in.GetCreatedAt(), time.Now()), message,
		})
	}
	if len(instances) > 0 {
		fmt.Fprintln(env.Out)
		if err := render.Table(env.Out, []string{"INSTANCE", "RELEASE", "AGENT", "ZONE", "ROLE", "STATE", "RESTARTS", "CREATED", "MESSAGE"}, instances); err != nil {
			return err
		}
	}
	if len(s.GetVolumes()) > 0 {
		fmt.Fprintln(env.Out)
		if err := serviceview.Volumes(env, s.GetVolumes()); err != nil {
			return err
		}
	}
	if err := serviceview.Data(env, s.GetData()); err != nil {
		return err
	}
	if err := printEgress(env, s.GetEgress()); err != nil {
		return err
	}
	if !config {
		return nil
	}
	for _, e := range cmp.Or(s.GetCurrent(), s.GetLatest()).GetConfig() {
		settings = append(settings, []string{e.GetKey(), e.GetValue()})
	}
	fmt.Fprintln(env.Out)
	return render.Table(env.Out, []string{"SETTING", "VALUE"}, settings)
}

func printRestarts(env *cli.Env, instances []*pb.ServiceInstance) error {
	var rows [][]string
	for _, in := range instances {
		for _, r := range in.GetRecentRestarts() {
			rows = append(rows, []string{render.Ago(r.GetAt(), time.Now()), in.GetId(), r.GetReason()})
		}
	}
	if len(rows) == 0 {
		return nil
	}
	fmt.Fprintln(env.Out)
	return render.Table(env.Out, []string{"RESTARTED", "INSTANCE", "REASON"}, rows)
}

func deploymentNumber(d *pb.Deployment) string { return strconv.Itoa(int(d.GetNumber())) }

func historyCommand(env *cli.Env) *cobra.Command {
	var t target
	var limit int32
	cmd := &cobra.Command{
		Use:   "history ENV",
		Short: "List a service's deployments, newest first",
		Args:  oneEnvironment,
		RunE: func(cmd *cobra.Command, args []string) error {
			hosting, err := t.resolve(cmd.Context(), env, args[0])
			if err != nil {
				return err
			}
			res, err := hosting.ListDeployments(cmd.Context(), &pb.ListDeploymentsRequest{
				Environment: t.environment, Service: t.service, Sandbox: t.sandbox, Tenant: t.tenant, Limit: limit,
			})
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetDeployments(), deploymentNumber, func() error {
				return serviceview.Deployments(env, res.GetDeployments(), func(d *pb.Deployment) string {
					if d.GetNumber() == res.GetCurrent() {
						return deploymentNumber(d) + " (current)"
					}
					return deploymentNumber(d)
				})
			})
		},
	}
	t.bind(cmd)
	cmd.Flags().Int32Var(&limit, "limit", 20, "list at most `N` deployments; 0 lists all")
	return cmd
}

func diffCommand(env *cli.Env) *cobra.Command {
	var t target
	var req pb.DiffDeploymentsRequest
	cmd := &cobra.Command{
		Use:   "diff ENV",
		Short: "Compare the release and configuration of two deployments",
		Long: `Compare the release, configuration and secret versions of two deployments. The default
compares the latest deployment with the last successful one before it.`,
		Example: `  slipway service diff prod
  slipway service diff prod --from 38 --to 41`,
		Args: oneEnvironment,
		RunE: func(cmd *cobra.Command, args []string) error {
			hosting, err := t.resolve(cmd.Context(), env, args[0])
			if err != nil {
				return err
			}
			req.Environment, req.Service, req.Sandbox, req.Tenant = t.environment, t.service, t.sandbox, t.tenant
			res, err := hosting.DiffDeployments(cmd.Context(), &req)
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetChanges(), (*pb.ConfigChange).GetKey, func() error {
				if len(res.GetChanges()) == 0 {
					return env.Line("deployments %d and %d do not differ", res.GetFrom(), res.GetTo())()
				}
				from := "before"
				if res.GetFrom() != 0 {
					from = fmt.Sprint("deployment ", res.GetFrom())
				}
				return serviceview.Changes(env, from, fmt.Sprint("deployment ", res.GetTo()), res.GetChanges())
			})
		},
	}
	t.bind(cmd)
	cmd.Flags().Int32Var(&req.From, "from", 0, "`NUMBER` of the earlier deployment")
	cmd.Flags().Int32Var(&req.To, "to", 0, "`NUMBER` of the later deployment")
	return cmd
}
