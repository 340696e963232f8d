package usercmd

import (
	"cmp"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

func tokenCommand(env *cli.Env) *cobra.Command {
	return cli.Noun("token", "Manage your personal tokens", createTokenCommand(env), listTokensCommand(env), revokeTokenCommand(env))
}

func createTokenCommand(env *cli.Env) *cobra.Command {
	var req pb.CreatePersonalTokenRequest
	var ttl time.Duration
	cmd := &cobra.Command{
		Use:   "create NAME",
		Short: "Create a personal token and print it once",
		Long: `Create a token that acts as you and never has more rights than you have. Limit it
further with --tenant and --role. It cannot outlast the sign-in of this CLI; create
longer-lived tokens in the web UI.`,
		Example: `  slipway user token create dashboard --tenant shop --role viewer`,
		Args:    cli.Exactly(1, "a name for the token"),
		RunE: func(cmd *cobra.Command, args []string) error {
			req.Name, req.Tenant, req.TtlSeconds = args[0], env.Tenant, ttl.Seconds() // before the context supplies a tenant
			tokens, err := cli.Service(env, slipwayv1connect.NewPersonalTokenServiceClient)
			if err != nil {
				return err
			}
			res, err := tokens.CreatePersonalToken(cmd.Context(), &req)
			if err != nil {
				return err
			}
			t := res.GetToken()
			if !env.Quiet && env.Output == "table" {
				fmt.Fprintf(env.Err, "personal token %s is valid %s; it is shown once:\n", t.GetId(), render.Expiry(t.GetExpiresAt(), false))
			}
			return env.Print(res, t.GetId(), env.Line("%s", res.GetSecret()))
		},
	}
	cmd.Flags().StringVar(&req.Role, "role", "", "limit the token to `ROLE`: viewer, member or admin")
	cmd.Flags().DurationVar(&ttl, "ttl", 0, "expire the token after `DURATION` (default: with this sign-in, at most 720h)")
	return cmd
}

func listTokensCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List your personal tokens",
		Args:    cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			tokens, err := cli.Service(env, slipwayv1connect.NewPersonalTokenServiceClient)
			if err != nil {
				return err
			}
			res, err := tokens.ListPersonalTokens(cmd.Context(), &pb.ListPersonalTokensRequest{})
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetTokens(), (*pb.PersonalToken).GetId, func() error {
				var rows [][]string
				for _, t := range res.GetTokens() {
					rows = append(rows, []string{
						t.GetId(), t.GetName(), cmp.Or(t.GetTenant(), "(yours)"), cmp.Or(t.GetRole(), "(yours)"), render.Expiry(t.GetExpiresAt(), false),
					})
				}
				return render.Table(env.Out, []string{"TOKEN", "NAME", "TENANT", "ROLE", "VALID"}, rows)
			})
		},
	}
}

func revokeTokenCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "revoke ID",
		Short: "Revoke one of your personal tokens",
		Args:  cli.Exactly(1, "the id of a personal token"),
		RunE: func(cmd *cobra.Command, args []string) error {
			tokens, err := cli.Service(env, slipwayv1connect.NewPersonalTokenServiceClient)
			if err != nil {
				return err
			}
			res, err := tokens.RevokePersonalToken(cmd.Context(), &pb.RevokePersonalTokenRequest{Id: args[0]})
			if err != nil {
				return err
			}
			return env.Print(res, args[0], env.Line("revoked personal token %s", args[0]))
		},
	}
}
