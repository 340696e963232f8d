// Package token implements `slipway token`.
package token

import (
	"cmp"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/internal/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// Command returns `slipway token`.
func Command(env *cli.Env) *cobra.Command {
	return cli.Noun("token", "Tokens of people and programs", createCommand(env), listCommand(env), revokeCommand(env))
}

func createCommand(env *cli.Env) *cobra.Command {
	var req pb.CreateTokenRequest
	var ttl time.Duration
	cmd := &cobra.Command{
		Use:   "create --user USER",
		Short: "Make a token, and print it once",
		Long: `Make a token for a person or a program. It is of one tenant (--tenant, or the one
that you act for), or with --all-tenants of the whole cluster. Its secret is printed
here and never again: the cluster keeps a hash of it.`,
		Args: cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if req.GetUser() == "" {
				return cli.Usagef("a token is somebody's: name them with --user")
			}
			if ttl < 0 {
				return cli.Usagef("cannot make a token that lasts %s: --ttl must be more than 0", ttl)
			}
			ids, err := env.Identities()
			if err != nil {
				return err
			}
			if req.TtlSeconds = ttl.Seconds(); !req.GetAllTenants() {
				req.Tenant = env.Tenant
			}
			res, err := ids.CreateToken(cmd.Context(), &req)
			if err != nil {
				return err
			}
			return env.Print(res, res.GetToken().GetId(), func() error {
				if env.Quiet {
					_, err := fmt.Fprintln(env.Out, res.GetSecret())
					return err
				}
				t := res.GetToken()
				fmt.Fprintf(env.Err, "token %s of %s: role %s, %s, %s; it is shown once:\n", t.GetId(), t.GetUser(), t.GetRole(), tenantText(t.GetTenant()), render.Expiry(t.GetExpiresAt(), t.GetExpired()))
				_, err := fmt.Fprintln(env.Out, res.GetSecret())
				return err
			})
		},
	}
	f := cmd.Flags()
	f.StringVar(&req.User, "user", "", "whose it is; changes made with it carry the name")
	f.StringVar(&req.Team, "team", "", "their team, for people")
	f.StringVar(&req.Role, "role", "member", "viewer (look), member (start and control runs) or admin")
	f.DurationVar(&ttl, "ttl", 0, "how long it lasts, like 720h (default for ever)")
	f.BoolVar(&req.AllTenants, "all-tenants", false, "of every tenant, and of the cluster itself")
	return cmd
}

func tenantText(tenant string) string {
	if tenant == "" {
		return "every tenant"
	}
	return "tenant " + tenant
}

func listCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List the tokens, without their secrets",
		Args:    cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			ids, err := env.Identities()
			if err != nil {
				return err
			}
			res, err := ids.ListTokens(cmd.Context(), &pb.ListTokensRequest{})
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetTokens(), (*pb.Token).GetId, func() error {
				var rows [][]string
				for _, t := range res.GetTokens() {
					rows = append(rows, []string{
						t.GetId(), t.GetUser(), cmp.Or(t.GetTeam(), "-"), t.GetRole(), cmp.Or(t.GetTenant(), "(all)"),
						render.Expiry(t.GetExpiresAt(), t.GetExpired()), render.Ago(t.GetCreatedAt(), time.Now()),
					})
				}
				return render.Table(env.Out, []string{"TOKEN", "USER", "TEAM", "ROLE", "TENANT", "LASTS", "MADE"}, rows)
			})
		},
	}
}

func revokeCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "revoke TOKEN",
		Short: "End a token at once; TOKEN is its id",
		Args:  cli.Exactly(1, "the id of a token"),
		RunE: func(cmd *cobra.Command, args []string) error {
			ids, err := env.Identities()
			if err != nil {
				return err
			}
			res, err := ids.RevokeToken(cmd.Context(), &pb.RevokeTokenRequest{Token: args[0]})
			if err != nil {
				return err
			}
			return env.Print(res.GetToken(), res.GetToken().GetId(), func() error {
				_, err := fmt.Fprintf(env.Out, "token %s of %s is revoked\n", res.GetToken().GetId(), res.GetToken().GetUser())
				return err
			})
		},
	}
}
