package contextcmd

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
)

// WhoamiCommand returns `slipway whoami`.
func WhoamiCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "whoami",
		Short: "Show the current user, roles and server",
		Args:  cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			e, err := env.Endpoint()
			if err != nil {
				return err
			}
			cl, err := env.Client()
			if err != nil {
				return err
			}
			if strings.HasPrefix(e.Token, ci.PersonalTokenPrefix) {
				return showUser(cmd.Context(), env, cl)
			}
			info, err := cl.Info(cmd.Context())
			if err != nil {
				return err
			}
			return env.Print(info, info.GetUser(), func() error {
				fmt.Fprintf(env.Out, "user      %s (%s)\ntenant    %s\n", info.GetUser(), info.GetRole(), cmp.Or(info.GetTenant(), "every one"))
				return printServer(env, info)
			})
		},
	}
}

func printServer(env *cli.Env, info *pb.GetInfoResponse) error {
	_, err := fmt.Fprintf(env.Out, "cluster   %s\nserver    %s\nbucket    %s\nS3        %s\nregistry  %s\nmembers   %s\n",
		info.GetCluster(), info.GetVersion(), info.GetBucket(), info.GetS3Endpoint(), cmp.Or(info.GetRegistry(), "-"),
		cmp.Or(strings.Join(info.GetMembers(), ", "), "-"))
	return err
}

// showUser prints what whoami prints for a token, and the user's roles and groups.
// Structured output has them under "account".
func showUser(ctx context.Context, env *cli.Env, cl *slipway.Client) error {
	me, err := slipway.Service(cl, slipwayv1connect.NewSessionServiceClient).GetCurrentUser(ctx, &pb.GetCurrentUserRequest{})
	if err != nil {
		return err
	}
	info := &pb.GetInfoResponse{User: me.GetUser().GetName()}
	if len(me.GetTenants()) > 0 { // a user without a role may not ask
		if info, err = cl.Info(ctx); err != nil {
			return err
		}
	}
	if env.Output != "table" && env.Output != "name" {
		server, err := cli.ToJSON(info)
		if err != nil {
			return err
		}
		account, err := cli.ToJSON(me)
		if err != nil {
			return err
		}
		return env.PrintRaw(fmt.Appendf(server[:len(server)-1], `,"account":%s}`, account))
	}
	return env.Print(info, info.GetUser(), func() error {
		var roles []string
		if me.GetClusterRole() != "" {
			roles = append(roles, me.GetClusterRole()+" in all tenants")
		}
		for _, t := range me.GetTenants() {
			if t.GetRole() != me.GetClusterRole() {
				roles = append(roles, t.GetRole()+" in "+t.GetTenant())
			}
		}
		none := "none; ask a tenant's admin to run: slipway member add " + info.GetUser()
		if me.GetCanCreateTenant() {
			none = "none; create a tenant with: slipway tenant create NAME"
		}
		_, err := fmt.Fprintf(env.Out, "user      %s (%s)\nroles     %s\ngroups    %s\nsign-in   %s\n",
			info.GetUser(), me.GetUser().GetProvider(), cmp.Or(strings.Join(roles, ", "), none),
			render.OneLine(cmp.Or(strings.Join(me.GetUser().GetGroups(), ", "), "-")), render.Expiry(me.GetExpiresAt(), false))
		if err != nil || info.GetCluster() == "" {
			return err
		}
		return printServer(env, info)
	})
}
