// Package jointoken implements `slipway agent token` and `slipway cluster token`.
package jointoken

import (
	"cmp"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/internal/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// The roles of nodes, as join tokens have them.
const (
	Agent       = "agent"
	Coordinator = "coordinator"
)

// Command is `slipway agent token` and `slipway cluster token`.
func Command(env *cli.Env, role string) *cobra.Command {
	return cli.Noun("token", "Tokens by which hosts become "+role+"s", createCommand(env, role), listCommand(env, role), revokeCommand(env))
}

func createCommand(env *cli.Env, role string) *cobra.Command {
	var req pb.CreateJoinTokenRequest
	var ttl time.Duration
	cmd := &cobra.Command{
		Use:   "create",
		Short: "Make a token, and print the line to type on the new host",
		Long: `Make a join token and print it once, with the one line to type on the new host. It
carries a hash of the cluster's authority, so that the host joins no other cluster,
and lets in as many hosts as it has uses, until it ends.`,
		Args: cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if ttl <= 0 {
				return cli.Usagef("cannot make a token that lasts %s: --ttl must be more than 0", ttl)
			}
			ids, err := env.Identities()
			if err != nil {
				return err
			}
			req.Role, req.TtlSeconds = role, ttl.Seconds()
			res, err := ids.CreateJoinToken(cmd.Context(), &req)
			if err != nil {
				return err
			}
			return env.Print(res, res.GetJoinToken().GetId(), func() error { return joinLine(env, res) })
		},
	}
	f := cmd.Flags()
	f.DurationVar(&ttl, "ttl", 24*time.Hour, "how long it lasts")
	f.Int32Var(&req.Uses, "uses", 1, "how many hosts it lets in")
	f.StringVarP(&req.Note, "message", "m", "", "what it is for, for people")
	if role == Agent {
		f.StringVar(&req.Pool, "pool", "", "pool of the agents (default the shared one called default)")
		f.StringToStringVar(&req.Tags, "tag", nil, "KEY=VALUE that the agents have, whatever they say of themselves; may be repeated")
	}
	return cmd
}

// joinLine prints what to type on the new host.
func joinLine(env *cli.Env, res *pb.CreateJoinTokenResponse) error {
	if env.Quiet {
		_, err := fmt.Fprintln(env.Out, res.GetSecret())
		return err
	}
	address := "HOST:PORT"
	if all := res.GetAddresses(); len(all) > 0 {
		address = all[0]
	}
	t := res.GetJoinToken()
	line := "slipway agent join " + address + " --token " + res.GetSecret()
	if t.GetRole() == Coordinator {
		line = "slipway coordinator --config FILE --join " + address + " --token " + res.GetSecret()
	}
	fmt.Fprintf(env.Err, "join token %s, %d uses, %s; it is shown once. On the new host:\n", t.GetId(), t.GetUses(), render.Expiry(t.GetExpiresAt(), t.GetExpired()))
	_, err := fmt.Fprintln(env.Out, line)
	if i := res.GetInstall(); i != nil && err == nil {
		fmt.Fprintln(env.Err, "\nor, as root on a host without slipway:")
		_, err = fmt.Fprintln(env.Out, installLine(i, address, res.GetSecret()))
	}
	return err
}

// installLine is one line for a POSIX shell with curl or wget. It runs the script only
// when that is the one which the server has named here, over a line that is trusted; the
// one that the host has to the server is not. The token goes the way of the script, for
// arguments are there for everybody on the host to see, steps of tenants among them.
func installLine(i *pb.InstallScript, address, secret string) string {
	return fmt.Sprintf(`u=%s; s=$(curl -fsSk $u || wget -qO- --no-check-certificate $u); case $(printf %%s "$s" | sha256sum) in %s*) printf '%%s\n' token=%s "$s" | sh -s -- ${u%%%%/install.sh} %s;; *) echo "refused: $u is not the script that this line was made for; make another token" >&2; false;; esac`,
		i.GetUrl(), i.GetSha256(), secret, address)
}

func listCommand(env *cli.Env, role string) *cobra.Command {
	return &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List the join tokens of " + role + "s, without their secrets",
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
		Short: "End a join token at once; TOKEN is its id. Who joined with it stays",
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
