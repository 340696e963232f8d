// Package envcmd implements `slipway env`.
package envcmd

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/delivery/previewview"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

// Command returns `slipway env`.
func Command(env *cli.Env) *cobra.Command {
	cmd := cli.Noun("env", "Manage the environments in which services run",
		createCommand(env), setCommand(env), listCommand(env), showCommand(env), diffCommand(env), removeCommand(env))
	cmd.Aliases = []string{"environment"}
	return cmd
}

var oneName = cli.Exactly(1, "the name of an environment")

func client(env *cli.Env) (slipwayv1connect.EnvironmentServiceClient, error) {
	return cli.Service(env, slipwayv1connect.NewEnvironmentServiceClient)
}

func pools(e *pb.Environment) string {
	text := strings.Join(e.GetPools(), ", ")
	if e.GetReserved() {
		text += " (reserved)"
	}
	return text
}

func listCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List environments",
		Args:    cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			environments, err := client(env)
			if err != nil {
				return err
			}
			res, err := environments.ListEnvironments(cmd.Context(), &pb.ListEnvironmentsRequest{})
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetEnvironments(), (*pb.Environment).GetName, func() error {
				var rows [][]string
				for _, e := range res.GetEnvironments() {
					rows = append(rows, []string{e.GetName(), e.GetTier(), pools(e), e.GetDomain(), strconv.Itoa(len(e.GetHosts())), strconv.Itoa(int(e.GetServices()))})
				}
				return render.Table(env.Out, []string{"ENVIRONMENT", "TIER", "POOLS", "DOMAIN", "HOSTS", "SERVICES"}, rows)
			})
		},
	}
}

func showCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "show ENV",
		Short: "Show an environment's settings, hosts and services",
		Args:  oneName,
		RunE: func(cmd *cobra.Command, args []string) error {
			environments, err := client(env)
			if err != nil {
				return err
			}
			res, err := environments.GetEnvironment(cmd.Context(), &pb.GetEnvironmentRequest{Name: args[0], Tenant: env.Tenant})
			if err != nil {
				return err
			}
			return env.Print(res, args[0], func() error { return printEnvironment(env, res) })
		},
	}
}

func printEnvironment(env *cli.Env, res *pb.GetEnvironmentResponse) error {
	e := res.GetEnvironment()
	serviceview.Fields(env.Out, "Environment", e.GetName(), "Tier", e.GetTier(), "Pools", pools(e), "Domain", e.GetDomain())
	if e.GetExternalTls() {
		serviceview.Fields(env.Out, "TLS", "terminated by a load balancer")
	}
	if c := e.GetCertificate(); c != nil {
		serviceview.Fields(env.Out, "Certificate", strings.Join(c.GetNames(), ", ")+", valid until "+c.GetNotAfter().AsTime().Format(time.DateOnly))
	}
	for _, tenant := range slices.Sorted(maps.Keys(e.GetRoles())) {
		serviceview.Fields(env.Out, "IAM role", e.GetRoles()[tenant]+" for tenant "+tenant)
	}
	printAWS(env, e)
	var rows [][]string
	for _, h := range e.GetHosts() {
		proxy := "not running"
		if h.GetReady() {
			proxy = fmt.Sprintf("HTTP on port %d, HTTPS on port %d", h.GetHttpPort(), h.GetHttpsPort())
		}
		rows = append(rows, []string{h.GetAgent(), h.GetZone(), h.GetState(), proxy})
	}
	fmt.Fprintln(env.Out)
	if err := render.Table(env.Out, []string{"HOST", "ZONE", "STATE", "PROXY"}, rows); err != nil || len(res.GetServices()) == 0 {
		return err
	}
	fmt.Fprintln(env.Out)
	err := serviceview.Services(env, res.GetServices())
	if open := res.GetUnguarded(); len(open) > 0 {
		fmt.Fprintf(env.Out, "\nUnguarded services beside guarded ones, which one member can change: %s\n", strings.Join(open, ", "))
	}
	return err
}

func diffCommand(env *cli.Env) *cobra.Command {
	var req pb.DiffEnvironmentsRequest
	cmd := &cobra.Command{
		Use:   "diff ENV ENV",
		Short: "Compare the releases and configuration in two environments",
		Long: `Compare what your services run in two environments: releases, settings, variables and the
names of secrets.`,
		Example: `  slipway env diff beta prod`,
		Args:    cli.Exactly(2, "two environments"),
		RunE: func(cmd *cobra.Command, args []string) error {
			environments, err := client(env)
			if err != nil {
				return err
			}
			req.From, req.To, req.Tenant = args[0], args[1], env.Tenant
			res, err := environments.DiffEnvironments(cmd.Context(), &req)
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetServices(), (*pb.ServiceDiff).GetService, func() error { return printDiff(env, &req, res.GetServices()) })
		},
	}
	cmd.Flags().StringVarP(&req.Service, "service", "s", "", "compare only the service with this `NAME`")
	return cmd
}

func printDiff(env *cli.Env, req *pb.DiffEnvironmentsRequest, diffs []*pb.ServiceDiff) error {
	if len(diffs) == 0 {
		return env.Line("the services in %s and %s do not differ", req.GetFrom(), req.GetTo())()
	}
	for i, d := range diffs {
		if i > 0 {
			fmt.Fprintln(env.Out)
		}
		name := env.Style(env.Out).Bold(d.GetService())
		if d.GetOnlyIn() != "" {
			fmt.Fprintf(env.Out, "%s runs only in %s\n", name, d.GetOnlyIn())
			continue
		}
		fmt.Fprintln(env.Out, name)
		if err := serviceview.Changes(env, req.GetFrom(), req.GetTo(), d.GetChanges()); err != nil {
			return err
		}
	}
	return nil
}

func removeCommand(env *cli.Env) *cobra.Command {
	return previewview.WithDryRun(&cobra.Command{
		Use:     "rm ENV",
		Aliases: []string{"remove"},
		Short:   "Remove an environment that has no services or volumes",
		Args:    oneName,
		RunE: func(cmd *cobra.Command, args []string) error {
			environments, err := client(env)
			if err != nil {
				return err
			}
			req := &pb.RemoveEnvironmentRequest{Name: args[0]}
			change := &pb.PreviewChangeRequest{Change: &pb.PreviewChangeRequest_RemoveEnvironment{RemoveEnvironment: req}}
			if previewview.DryRun(cmd) {
				return previewview.Print(cmd, env, change)
			}
			if err := previewview.Confirm(cmd, env, change, "remove environment "+args[0]+" and all tenants' secrets for it"); err != nil {
				return err
			}
			res, err := environments.RemoveEnvironment(cmd.Context(), req)
			if err != nil {
				return err
			}
			return env.Print(res, args[0], env.Line("removed environment %s", args[0]))
		},
	})
}
