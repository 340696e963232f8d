// Package jointokencmd implements `slipway agent token` and `slipway cluster token`.
package jointokencmd

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/fleet/joinline"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// The roles of nodes, as join tokens have them.
const (
	Agent       = "agent"
	Coordinator = "coordinator"
)

// Command is `slipway agent token` and `slipway cluster token`.
func Command(env *cli.Env, role string) *cobra.Command {
	return cli.Noun("token", "Manage join tokens for "+role+"s", createCommand(env, role), listCommand(env, role), revokeCommand(env))
}

type createOptions struct {
	req  pb.CreateJoinTokenRequest
	ttl  time.Duration
	role string
}

func createCommand(env *cli.Env, role string) *cobra.Command {
	o := createOptions{role: role}
	cmd := &cobra.Command{
		Use:   "create",
		Short: "Create a join token and print the command for the new host",
		Long: `Create a join token and print it once, inside the command to run on the new host. A
second command also installs slipway; see "slipway docs operate/install". With --quiet,
the command prints only the token.

The token contains a hash of the cluster's CA, so a host cannot join the wrong cluster.
It admits up to --uses hosts until it expires. Anyone who holds a coordinator token can
obtain the cluster secret.`,
		Args: cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error { return runCreate(cmd.Context(), env, &o) },
	}
	f := cmd.Flags()
	f.DurationVar(&o.ttl, "ttl", 24*time.Hour, "expire the token after `DURATION`")
	f.Int32Var(&o.req.Uses, "uses", 1, "admit at most `N` hosts")
	f.StringVarP(&o.req.Note, "message", "m", "", "`NOTE` about the token's purpose")
	if role == Agent {
		f.StringVar(&o.req.Pool, "pool", "", "add the agents to `POOL` (default the shared pool named \"default\")")
		f.StringToStringVar(&o.req.Tags, "tag", nil, "give the agents a `KEY=VALUE` tag that overrides their own (repeatable)")
	}
	return cmd
}

func runCreate(ctx context.Context, env *cli.Env, o *createOptions) error {
	if o.ttl <= 0 {
		return cli.Usagef("cannot create a token that lasts %s: --ttl must be more than 0", o.ttl)
	}
	ids, err := env.Identities()
	if err != nil {
		return err
	}
	o.req.Role, o.req.TtlSeconds = o.role, o.ttl.Seconds()
	res, err := ids.CreateJoinToken(ctx, &o.req)
	if err != nil {
		return err
	}
	return env.Print(res, res.GetJoinToken().GetId(), func() error { return joinLine(env, res) })
}

// joinLine prints what to type on the new host.
func joinLine(env *cli.Env, res *pb.CreateJoinTokenResponse) error {
	if env.Quiet {
		_, err := fmt.Fprintln(env.Out, res.GetSecret())
		return err
	}
	t := res.GetJoinToken()
	fmt.Fprintf(env.Err, "join token %s, %s, %s; it is shown once. On the new host:\n",
		t.GetId(), render.Count(t.GetUses(), "use"), render.Expiry(t.GetExpiresAt(), t.GetExpired()))
	_, err := fmt.Fprintln(env.Out, joinline.Command(res))
	if res.GetInstall() != nil && err == nil {
		fmt.Fprintln(env.Err, "\nor, as root on a host without slipway:")
		_, err = fmt.Fprintln(env.Out, joinline.Installer(res))
	}
	return err
}

func listCommand(env *cli.Env, role string) *cobra.Command {
	return &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List " + role + " join tokens, without their secrets",
		Args:    cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			ids, err := env.Identities()
			if err != nil {
				return err
			}
			got, err := ids.ListJoinTokens(cmd.Context(), &pb.ListJoinTokensRequest{})
			if err != nil {
				return err
			}
			res := &pb.ListJoinTokensResponse{}
			for _, t := range got.GetJoinTokens() {
				if t.GetRole() == role {
					res.JoinTokens = append(res.JoinTokens, t)
				}
			}
			return cli.PrintList(env, res, res.GetJoinTokens(), (*pb.JoinToken).GetId, func() error {
				var rows [][]string
				for _, t := range res.GetJoinTokens() {
					rows = append(rows, []string{
						t.GetId(), fmt.Sprintf("%d/%d", t.GetLeft(), t.GetUses()), cmp.Or(t.GetPool(), "-"),
						render.Expiry(t.GetExpiresAt(), t.GetExpired()), t.GetCreatedBy(), cmp.Or(t.GetNote(), "-"),
					})
				}
				return render.Table(env.Out, []string{"TOKEN", "LEFT", "POOL", "LASTS", "BY", "NOTE"}, rows)
			})
		},
	}
}

func revokeCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "revoke TOKEN",
		Short: "Revoke a join token by ID; hosts that have joined are not affected",
		Args:  cli.Exactly(1, "the id of a join token"),
		RunE: func(cmd *cobra.Command, args []string) error {
			ids, err := env.Identities()
			if err != nil {
				return err
			}
			res, err := ids.RevokeJoinToken(cmd.Context(), &pb.RevokeJoinTokenRequest{JoinToken: args[0]})
			if err != nil {
				return err
			}
			return env.Print(res, args[0], func() error {
				_, err := fmt.Fprintf(env.Out, "join token %s is revoked\n", args[0])
				return err
			})
		},
	}
}
