// Package ownershipcmd implements `slipway ownership`.
package ownershipcmd

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/delivery/previewview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

// Command returns `slipway ownership`.
func Command(env *cli.Env) *cobra.Command {
	return cli.Noun("ownership", "List and release the secrets, volumes and host names of guarded services", listCommand(env), releaseCommand(env))
}

func owner(o *pb.Owned) string { return o.GetEnvironment() + "/" + o.GetService() }

func listCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List what stays behind the gates of a tenant's services",
		Args:    cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			client, err := cli.Service(env, slipwayv1connect.NewOwnershipServiceClient)
			if err != nil {
				return err
			}
			res, err := client.ListOwned(cmd.Context(), &pb.ListOwnedRequest{Tenant: env.Tenant})
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetOwned(), (*pb.Owned).GetName, func() error {
				var rows [][]string
				for _, o := range res.GetOwned() {
					inUse := "no"
					if o.GetInUse() {
						inUse = "yes"
					}
					rows = append(rows, []string{owner(o), o.GetKind(), o.GetName(), inUse})
				}
				return render.Table(env.Out, []string{"OWNER", "KIND", "NAME", "IN USE"}, rows)
			})
		},
	}
}

func releaseCommand(env *cli.Env) *cobra.Command {
	req := &pb.ReleaseOwnedRequest{}
	cmd := &cobra.Command{
		Use:   "release ENV/SERVICE",
		Short: "End a service's ownership of what it no longer uses",
		Long: `End a service's ownership of the secrets, volumes and host names that it no longer uses. Other deployments
can then have them without passing its gates, and promotions that wait only for those gates start.
It needs the role admin in the tenant.`,
		Example: `  slipway ownership release prod/shop --name old-api-key
  slipway ownership release prod/shop`,
		Args: cli.Exactly(1, "an owner as ENV/SERVICE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			req.Environment, req.Service, _ = strings.Cut(args[0], "/")
			if req.GetService() == "" {
				return cli.Usagef("%q is not ENV/SERVICE; `slipway ownership ls` lists the owners", args[0])
			}
			client, err := cli.Service(env, slipwayv1connect.NewOwnershipServiceClient)
			if err != nil {
				return err
			}
			req.Tenant = env.Tenant
			change := &pb.PreviewChangeRequest{Change: &pb.PreviewChangeRequest_ReleaseOwned{ReleaseOwned: req}}
			if previewview.DryRun(cmd) {
				return previewview.Print(cmd, env, change)
			}
			res, err := client.ReleaseOwned(cmd.Context(), req)
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetReleased(), (*pb.Owned).GetName, func() error {
				for _, o := range res.GetReleased() {
					fmt.Fprintf(env.Out, "%s no longer owns %s %s\n", owner(o), o.GetKind(), o.GetName())
				}
				return nil
			})
		},
	}
	cmd.Flags().StringVar(&req.Name, "name", "", "release only the one with this `NAME`")
	cmd.Flags().StringVar(&req.Kind, "kind", "", "release only those of this `KIND`: secret, volume or host")
	return previewview.WithDryRun(cmd)
}
