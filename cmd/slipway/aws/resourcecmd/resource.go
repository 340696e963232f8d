// Package resourcecmd implements `slipway resource`.
package resourcecmd

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Command returns `slipway resource`.
func Command(env *cli.Env) *cobra.Command {
	return cli.Noun("resource", "Show the AWS resources of services, and publish their types",
		listCommand(env), showCommand(env), removeCommand(env), typeCommand(env))
}

func client(env *cli.Env) (slipwayv1connect.ResourceServiceClient, error) {
	return cli.Service(env, slipwayv1connect.NewResourceServiceClient)
}

func listCommand(env *cli.Env) *cobra.Command {
	var req pb.ListResourcesRequest
	cmd := &cobra.Command{
		Use:     "ls [ENV]",
		Aliases: []string{"list"},
		Short:   "List AWS resources, including those that no service uses any more",
		Args:    cli.AtMost(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			resources, err := client(env)
			if err != nil {
				return err
			}
			req.Environment, req.Tenant = strings.Join(args, ""), env.Tenant
			res, err := resources.ListResources(cmd.Context(), &req)
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetResources(), (*pb.Resource).GetPath, func() error {
				var rows [][]string
				for _, r := range res.GetResources() {
					changed := render.Ago(r.GetUpdatedAt(), time.Now())
					rows = append(rows, []string{r.GetPath(), r.GetTenant(), r.GetType(), state(r), changed, render.OneLine(r.GetError())})
				}
				return render.Table(env.Out, []string{"RESOURCE", "TENANT", "TYPE", "STATE", "CHANGED", "ERROR"}, rows)
			})
		},
	}
	cmd.Flags().StringVarP(&req.Service, "service", "s", "", "list only the resources of the service with this `NAME`")
	return cmd
}

func state(r *pb.Resource) string {
	if r.GetUsed() {
		return r.GetState()
	}
	return r.GetState() + ", unused"
}

func showCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "show ENV/SERVICE/NAME",
		Short:   "Show a resource's state, parameters and variables",
		Example: `  slipway resource show prod/shop/events`,
		Args:    cli.Exactly(1, "a resource as ENV/SERVICE/NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			resources, err := client(env)
			if err != nil {
				return err
			}
			res, err := resources.ListResources(cmd.Context(), &pb.ListResourcesRequest{Tenant: env.Tenant})
			if err != nil {
				return err
			}
			found := slices.DeleteFunc(res.GetResources(), func(r *pb.Resource) bool { return r.GetPath() != args[0] })
			switch len(found) {
			case 0:
				return ci.Errorf(ci.NotFound, "there is no resource %q; see `slipway resource ls`", args[0])
			case 1:
			default:
				return cli.Usagef("several tenants have a resource %s; choose one with --tenant", args[0])
			}
			r := found[0]
			return env.Print(r, r.GetPath(), func() error {
				serviceview.Fields(env.Out, "Resource", fmt.Sprintf("%s (tenant %s)", r.GetPath(), r.GetTenant()), "Type", r.GetType(),
					"State", state(r), "Error", render.OneLine(r.GetError()), "Stack", r.GetStack(), "Status", r.GetStackStatus(),
					"AWS account", r.GetAwsAccount(), "AWS region", r.GetAwsRegion())
				printValues(env, "Parameters", r.GetParams())
				printValues(env, "Variables", r.GetVariables())
				return nil
			})
		},
	}
}

func printValues(env *cli.Env, title string, values map[string]string) {
	if len(values) > 0 {
		fmt.Fprintf(env.Out, "\n%s\n", title)
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		fmt.Fprintf(env.Out, "  %s\n", render.OneLine(name+"="+values[name]))
	}
}

func removeCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "rm ENV/SERVICE/NAME",
		Aliases: []string{"remove"},
		Short:   "Delete the stack of a resource that no service uses",
		Long: `Delete the CloudFormation stack of a resource that no service uses. The template's DeletionPolicy
decides which data remains in AWS. The command needs a cluster administrator, and asks for
confirmation unless you pass --yes.`,
		Example: `  slipway resource rm beta/shop/events`,
		Args:    cli.Exactly(1, "a resource as ENV/SERVICE/NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			resources, err := client(env)
			if err != nil {
				return err
			}
			if err := env.Confirm(cmd.Context(), "delete the stack of resource "+args[0]+", with all data that its DeletionPolicy does not retain"); err != nil {
				return err
			}
			res, err := resources.RemoveResource(cmd.Context(), &pb.RemoveResourceRequest{Path: args[0], Tenant: env.Tenant})
			if err != nil {
				return err
			}
			return env.Print(res, args[0], env.Line("deleting resource %s; `slipway resource ls` shows the progress", args[0]))
		},
	}
}
