package tenantcmd

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/delivery/previewview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

func domainCommand(env *cli.Env) *cobra.Command {
	return cli.Noun("domain", "Reserve public host names for tenants", reserveCommand(env), releaseCommand(env), domainListCommand(env))
}

func reserveCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "reserve TENANT DOMAIN",
		Short: "Reserve a domain and the names below it for a tenant",
		Long: `Let only one tenant's services list a domain, or a name below it, in hosts. Other
tenants' services lose such names immediately.`,
		Example: `  slipway tenant domain reserve shop shop.example.com`,
		Args:    cli.Exactly(2, "a tenant and a domain"),
		RunE: func(cmd *cobra.Command, args []string) error {
			domains, err := cli.Service(env, slipwayv1connect.NewDomainServiceClient)
			if err != nil {
				return err
			}
			res, err := domains.ReserveDomain(cmd.Context(), &pb.ReserveDomainRequest{Tenant: args[0], Domain: args[1]})
			if err != nil {
				return err
			}
			d := res.GetDomain()
			return env.Print(d, d.GetDomain(), func() error {
				_, err := fmt.Fprintf(env.Out, "%s is reserved for tenant %s\n", d.GetDomain(), d.GetTenant())
				return err
			})
		},
	}
}

func releaseCommand(env *cli.Env) *cobra.Command {
	return previewview.WithDryRun(&cobra.Command{
		Use:     "release DOMAIN",
		Short:   "End the reservation of a domain",
		Example: `  slipway tenant domain release shop.example.com`,
		Args:    cli.Exactly(1, "a domain"),
		RunE: func(cmd *cobra.Command, args []string) error {
			domains, err := cli.Service(env, slipwayv1connect.NewDomainServiceClient)
			if err != nil {
				return err
			}
			req := &pb.ReleaseDomainRequest{Domain: args[0]}
			change := &pb.PreviewChangeRequest{Change: &pb.PreviewChangeRequest_ReleaseDomain{ReleaseDomain: req}}
			if previewview.DryRun(cmd) {
				return previewview.Print(cmd, env, change)
			}
			res, err := domains.ReleaseDomain(cmd.Context(), req)
			if err != nil {
				return err
			}
			return env.Print(res, args[0], func() error {
				_, err := fmt.Fprintf(env.Out, "%s is no longer reserved\n", args[0])
				return err
			})
		},
	})
}

func domainListCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "ls [TENANT]",
		Aliases: []string{"list"},
		Short:   "List reserved domains",
		Example: `  slipway tenant domain ls shop`,
		Args:    cli.AtMost(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			domains, err := cli.Service(env, slipwayv1connect.NewDomainServiceClient)
			if err != nil {
				return err
			}
			req := &pb.ListDomainsRequest{}
			if len(args) > 0 {
				req.Tenant = args[0]
			}
			res, err := domains.ListDomains(cmd.Context(), req)
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetDomains(), (*pb.ReservedDomain).GetDomain, func() error {
				var rows [][]string
				for _, d := range res.GetDomains() {
					rows = append(rows, []string{d.GetDomain(), d.GetTenant()})
				}
				return render.Table(env.Out, []string{"DOMAIN", "TENANT"}, rows)
			})
		},
	}
}
