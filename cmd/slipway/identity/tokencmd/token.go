// Package tokencmd implements `slipway token`.
package tokencmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Command returns `slipway token`.
func Command(env *cli.Env) *cobra.Command {
	return cli.Noun("token", "Manage API tokens", createCommand(env), listCommand(env), revokeCommand(env))
}

type createOptions struct {
	req pb.CreateTokenRequest
	ttl time.Duration
}

func createCommand(env *cli.Env) *cobra.Command {
	var o createOptions
	cmd := &cobra.Command{
		Use:   "create --user USER",
		Short: "Create an API token",
		Long: `Create an API token for a user or for automation. The token belongs to the current
tenant (see --tenant), or to the whole cluster with --all-tenants. For roles, see
"slipway docs security/identity".

The secret is printed only once; the cluster stores a hash. With --quiet, the command
prints only the secret.`,
		Example: `  slipway token create --user deploy-bot --tenant shop --ttl 720h`,
		Args:    cli.AtMost(0),
		RunE:    func(cmd *cobra.Command, _ []string) error { return runCreate(cmd.Context(), env, &o) },
	}
	f := cmd.Flags()
	f.StringVar(&o.req.User, "user", "", "`NAME` of the token's owner, recorded with every change (required)")
	f.StringVar(&o.req.Team, "team", "", "the owner's `TEAM`, for information only")
	f.StringVar(&o.req.Role, "role", "member", "`ROLE` of the token: viewer (read only), member (start and control runs) or admin")
	f.DurationVar(&o.ttl, "ttl", 0, "expire the token after `DURATION`, such as 720h (default never)")
	f.BoolVar(&o.req.AllTenants, "all-tenants", false, "grant access to all tenants and to the cluster itself")
	return cmd
}

func runCreate(ctx context.Context, env *cli.Env, o *createOptions) error {
	if o.req.GetUser() == "" {
		return cli.Usagef("a token needs a user: name one with --user")
	}
	if o.ttl < 0 {
		return cli.Usagef("cannot create a token that lasts %s: --ttl must be more than 0", o.ttl)
	}
	ids, err := env.Identities()
	if err != nil {
		return err
	}
	if o.req.TtlSeconds = o.ttl.Seconds(); !o.req.GetAllTenants() {
		o.req.Tenant = env.Tenant
	}
	res, err := ids.CreateToken(ctx, &o.req)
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
		Short:   "List the API tokens you administer, without their secrets",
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
			if env.Tenant != "" {
				res.Tokens = slices.DeleteFunc(res.GetTokens(), func(t *pb.Token) bool { return t.GetTenant() != env.Tenant })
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
		Short: "Revoke an API token by ID, effective immediately",
		Long: `Revoke an API token by ID, effective immediately. If no other token or user would
administer the cluster, the command asks for confirmation unless you pass --yes.`,
		Args: cli.Exactly(1, "the id of a token"),
		RunE: func(cmd *cobra.Command, args []string) error {
			ids, err := env.Identities()
			if err != nil {
				return err
			}
			res, err := ids.RevokeToken(cmd.Context(), &pb.RevokeTokenRequest{Token: args[0]})
			refusal, ok := errors.AsType[*ci.Error](err)
			if ok && refusal.Field == "force" {
				err = env.Confirm(cmd.Context(), "revoke the cluster's last admin token, which only root on a coordinator's host can replace")
				if err != nil {
					return err
				}
				res, err = ids.RevokeToken(cmd.Context(), &pb.RevokeTokenRequest{Token: args[0], Force: true})
			}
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
