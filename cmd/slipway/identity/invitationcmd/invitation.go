// Package invitationcmd implements `slipway invitation`.
package invitationcmd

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

// Command returns `slipway invitation`.
func Command(env *cli.Env) *cobra.Command {
	cmd := cli.Noun("invitation", "Invite someone who has never signed in to a tenant", createCommand(env), listCommand(env),
		revokeCommand(env))
	cmd.Aliases = append(cmd.Aliases, "invite")
	return cmd
}

func createCommand(env *cli.Env) *cobra.Command {
	var req pb.CreateInvitationRequest
	var ttl time.Duration
	cmd := &cobra.Command{
		Use:   "create [NOTE]",
		Short: "Print a link that gives a role to the first person who accepts it",
		Long: `Print an invitation link. Send it privately: the first user to accept it gets the role.
NOTE reminds the tenant's admins who it is for.

The recipient signs in through a provider. On a cluster without one, the recipient becomes
a guest, whose approvals count only after ` + "`slipway user confirm`.",
		Example: `  slipway invitation create "Ben Okafor" --tenant shop
  slipway invitation create --tenant shop --role viewer --ttl 24h`,
		Args: cli.AtMost(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			invitations, err := cli.Service(env, slipwayv1connect.NewInvitationServiceClient)
			if err != nil {
				return err
			}
			if len(args) > 0 {
				req.Note = args[0]
			}
			req.Tenant, req.TtlSeconds = env.Tenant, ttl.Seconds()
			res, err := invitations.CreateInvitation(cmd.Context(), &req)
			if err != nil {
				return err
			}
			if i := res.GetInvitation(); !env.Quiet && env.Output == "table" {
				fmt.Fprintf(env.Err, "this link gives one person the role %s in %s, and is valid %s:\n",
					i.GetRole(), i.GetTenant(), render.Expiry(i.GetExpiresAt(), false))
			}
			return env.Print(res, res.GetUrl(), env.Line("%s", res.GetUrl()))
		},
	}
	cmd.Flags().StringVar(&req.Role, "role", "member", "give `ROLE`: viewer, member or admin")
	cmd.Flags().DurationVar(&ttl, "ttl", 7*24*time.Hour, "expire the invitation after `DURATION`, at most 720h")
	return cmd
}

func listCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List a tenant's open invitations",
		Args:    cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			invitations, err := cli.Service(env, slipwayv1connect.NewInvitationServiceClient)
			if err != nil {
				return err
			}
			res, err := invitations.ListInvitations(cmd.Context(), &pb.ListInvitationsRequest{Tenant: env.Tenant})
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetInvitations(), (*pb.Invitation).GetId, func() error {
				var rows [][]string
				for _, i := range res.GetInvitations() {
					rows = append(rows, []string{
						i.GetId(), cmp.Or(render.OneLine(i.GetNote()), "-"), i.GetRole(), i.GetCreatedBy(),
						render.Expiry(i.GetExpiresAt(), false),
					})
				}
				return render.Table(env.Out, []string{"ID", "FOR", "ROLE", "CREATED BY", "VALID"}, rows)
			})
		},
	}
}

func revokeCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "revoke ID",
		Aliases: []string{"rm", "remove"},
		Short:   "Revoke an open invitation",
		Args:    cli.Exactly(1, "an invitation's ID"),
		RunE: func(cmd *cobra.Command, args []string) error {
			invitations, err := cli.Service(env, slipwayv1connect.NewInvitationServiceClient)
			if err != nil {
				return err
			}
			res, err := invitations.RevokeInvitation(cmd.Context(), &pb.RevokeInvitationRequest{Tenant: env.Tenant, Id: args[0]})
			if err != nil {
				return err
			}
			return env.Print(res, args[0], env.Line("revoked invitation %s", args[0]))
		},
	}
}
