// Package usercmd implements `slipway user`.
package usercmd

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

// Command returns `slipway user`.
func Command(env *cli.Env) *cobra.Command {
	return cli.Noun("user", "Manage users, sign-in links and your personal tokens",
		listCommand(env), linkCommand(env), confirmCommand(env), removeCommand(env), reinstateCommand(env), tokenCommand(env))
}

func listCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List users with their groups",
		Args:    cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			users, err := cli.Service(env, slipwayv1connect.NewUserServiceClient)
			if err != nil {
				return err
			}
			res, err := users.ListUsers(cmd.Context(), &pb.ListUsersRequest{})
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetUsers(), (*pb.User).GetName, func() error {
				var rows [][]string
				for _, u := range res.GetUsers() {
					last := render.Ago(u.GetSignedInAt(), time.Now())
					if u.GetRemoved() {
						last = "removed"
					}
					rows = append(rows, []string{
						u.GetName(), cmp.Or(u.GetDisplayName(), "-"), cmp.Or(u.GetEmail(), "-"), u.GetProvider(), last, cmp.Or(strings.Join(u.GetGroups(), ","), "-"),
					})
				}
				return render.Table(env.Out, []string{"USER", "NAME", "EMAIL", "PROVIDER", "SIGNED IN", "GROUPS"}, rows)
			})
		},
	}
}

func linkCommand(env *cli.Env) *cobra.Command {
	var req pb.CreateSignInLinkRequest
	var ttl time.Duration
	cmd := &cobra.Command{
		Use:   "link USER",
		Short: "Print a one-time sign-in link for a local user",
		Long: `Print a link that signs a browser in once, without a sign-in provider. The command
creates the local user if necessary. A new user has no role until you pass --admin or
run ` + "`slipway member add`.",
		Example: `  slipway user link admin --admin`,
		Args:    cli.Exactly(1, "a name for the user"),
		RunE: func(cmd *cobra.Command, args []string) error {
			users, err := cli.Service(env, slipwayv1connect.NewUserServiceClient)
			if err != nil {
				return err
			}
			req.User, req.TtlSeconds = args[0], ttl.Seconds()
			res, err := users.CreateSignInLink(cmd.Context(), &req)
			if err != nil {
				return err
			}
			if !env.Quiet && env.Output == "table" {
				fmt.Fprintf(env.Err, "this link signs %s in once, and is valid %s:\n", args[0], render.Expiry(res.GetExpiresAt(), false))
			}
			return env.Print(res, res.GetUrl(), env.Line("%s", res.GetUrl()))
		},
	}
	cmd.Flags().BoolVar(&req.ClusterAdmin, "admin", false, "also give the user the admin role in all tenants")
	cmd.Flags().DurationVar(&ttl, "ttl", time.Hour, "expire the link after `DURATION`, at most 168h")
	return cmd
}

func reinstateCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "reinstate USER",
		Short: "Let a removed user sign in again",
		Args:  cli.Exactly(1, "a user"),
		RunE: func(cmd *cobra.Command, args []string) error {
			users, err := cli.Service(env, slipwayv1connect.NewUserServiceClient)
			if err != nil {
				return err
			}
			res, err := users.ReinstateUser(cmd.Context(), &pb.ReinstateUserRequest{User: args[0]})
			if err != nil {
				return err
			}
			name := res.GetUser().GetName()
			return env.Print(res.GetUser(), name, env.Line("user %s can sign in again; earlier roles and tokens are not restored", name))
		},
	}
}
