// Package clustercmd implements the `slipway cluster` commands that run on any machine.
package clustercmd

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/fleet/jointokencmd"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
)

// Command returns `slipway cluster`. The caller adds the subcommands that need Linux.
func Command(env *cli.Env) *cobra.Command {
	return cli.Noun("cluster", "Manage the coordinator cluster",
		initCommand(env), statusCommand(env), membersCommand(env), transferCommand(env), removeCommand(env), rotateGossipKeyCommand(env), rotateCACommand(env),
		cli.Noun("snapshot", "Save and restore the cluster state", saveCommand(env), restoreCommand(env)), logCommand(env),
		jointokencmd.Command(env, jointokencmd.Coordinator))
}

// service returns the calls about the cluster.
func service(env *cli.Env) (slipwayv1connect.ClusterServiceClient, error) {
	cl, err := env.Client()
	if err != nil {
		return nil, err
	}
	return slipway.Service(cl, slipwayv1connect.NewClusterServiceClient), nil
}

func initCommand(env *cli.Env) *cobra.Command {
	var file string
	cmd := &cobra.Command{
		Use:   "init",
		Short: "Create the secret for a new cluster",
		Long: `Create the secret for a new cluster: one file with mode 0600 that holds the CA key and
the gossip key. Copy it to every coordinator and keep it private. A coordinator with
bootstrap_expect: 1 creates its own secret, unless it has belonged to a cluster before.`,
		Example: `  slipway cluster init --secret cluster.secret`,
		Args:    cli.AtMost(0),
		RunE: func(*cobra.Command, []string) error {
			if file == "" {
				return cli.Usagef("name the file that the secret goes to: --secret FILE")
			}
			s, err := pki.CreateSecret(file)
			if err != nil {
				return err
			}
			made := struct {
				Cluster string `json:"cluster"`
				Secret  string `json:"secret_file"`
			}{s.Authority.Cluster(), file}
			return env.PrintValue(made, made.Cluster, func() error {
				_, err := fmt.Fprintf(env.Out, "created the secret of cluster %s in %s\ncopy it to each coordinator's secret_file, and keep a backup\n", made.Cluster, file)
				return err
			})
		},
	}
	cmd.Flags().StringVar(&file, "secret", "", "write the secret to `FILE` (required)")
	return cmd
}

func statusCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "status",
		Short: "Show the leader, failure tolerance and health warnings",
		Long: `Show the leader, failure tolerance and health warnings. CLOCK is how far a node's clock
is ahead of the one that most coordinators share. FSYNC is the typical time that a coordinator
needs to write its log, and COMMIT the time that the leader needs to commit a change.
A dash means unknown.`,
		Args: cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			res, err := getCluster(cmd.Context(), env)
			if err != nil {
				return err
			}
			return env.Print(res, res.GetCluster(), func() error {
				voters, answer := 0, 0
				for _, m := range res.GetMembers() {
					if m.GetVoter() {
						voters++
					}
					if m.GetAnswers() {
						answer++
					}
				}
				leader := res.GetLeader()
				if leader == "" {
					leader = "none"
				}
				st := env.Style(env.Out)
				fmt.Fprintf(env.Out, "cluster   %s\nleader    %s\nmembers   %d, of which %d vote; %d answer\nmay fail  %d\nterm      %d, epoch %d\n",
					st.Bold(res.GetCluster()), leader, len(res.GetMembers()), voters, answer, res.GetTolerates(), res.GetTerm(), res.GetEpoch())
				if r := res.GetRotation(); r != nil {
					fmt.Fprintf(env.Out, "keys      the %s is replaced: %s\n", r.GetWhat(), rotationText(r))
				}
				for _, w := range res.GetWarnings() {
					fmt.Fprintln(env.Out, st.Bold("warning:"), render.OneLine(w))
				}
				return printTiming(env.Out, res)
			})
		},
	}
}

func getCluster(ctx context.Context, env *cli.Env) (*pb.GetClusterResponse, error) {
	cl, err := env.Client()
	if err != nil {
		return nil, err
	}
	res, err := slipway.Service(cl, slipwayv1connect.NewClusterServiceClient).GetCluster(ctx, &pb.GetClusterRequest{})
	if err == nil && res.GetTolerates() > 0 {
		_, _ = cl.Info(ctx) // only so that the context learns the other members
	}
	return res, err
}

func membersCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "members",
		Short: "List coordinators with their zone and replication progress",
		Args:  cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			res, err := getCluster(cmd.Context(), env)
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetMembers(), (*pb.ClusterMember).GetNode, func() error {
				st := env.Style(env.Out)
				var rows [][]string
				for _, m := range res.GetMembers() {
					votes, state, at := "no", m.GetState(), fmt.Sprint(m.GetApplied())
					if m.GetVoter() {
						votes = "yes"
					}
					if !m.GetAnswers() {
						state, at = "no answer", "-"
					}
					rows = append(rows, []string{m.GetNode(), st.State(state), votes, cmp.Or(m.GetZone(), "-"), m.GetAddress(), cmp.Or(m.GetApi(), "-"), at, cmp.Or(m.GetVersion(), "-")})
				}
				for _, m := range res.GetDropped() {
					rows = append(rows, []string{m.GetNode(), st.State("dropped"), "no", cmp.Or(m.GetZone(), "-"), m.GetAddress(), "-", "-", "-"})
				}
				if err := render.Table(env.Out, []string{"NODE", "STATE", "VOTES", "ZONE", "ADDRESS", "API", "APPLIED", "VERSION"}, rows); err != nil {
					return err
				}
				for _, w := range res.GetWarnings() {
					fmt.Fprintln(env.Err, env.Style(env.Err).Bold("warning:"), render.OneLine(w))
				}
				return nil
			})
		},
	}
}

func transferCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "transfer-leader [NODE]",
		Short: "Transfer leadership to another voter",
		Long:  `Transfer leadership to another voter. NODE is a node ID or part of one.`,
		Args:  cli.AtMost(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			cl, err := service(env)
			if err != nil {
				return err
			}
			req := &pb.TransferLeaderRequest{}
			if len(args) == 1 {
				req.Node = args[0]
			}
			res, err := cl.TransferLeader(cmd.Context(), req)
			if err != nil {
				return err
			}
			return env.Print(res, res.GetLeader(), func() error {
				_, err := fmt.Fprintf(env.Out, "%s leads\n", res.GetLeader())
				return err
			})
		},
	}
}

func removeCommand(env *cli.Env) *cobra.Command {
	req := &pb.RemoveMemberRequest{}
	cmd := &cobra.Command{
		Use:   "remove NODE",
		Short: "Permanently remove a coordinator",
		Long: `Permanently remove a coordinator and reject its certificate. This also works for one
that the cluster has dropped for its silence. Its node ID is never reused; to add the host
again, delete its configuration and data, and install it again. The command asks for
confirmation unless you pass --yes.

Do not remove a coordinator that is temporarily offline: it rejoins automatically.`,
		Args: cli.Exactly(1, "a node: its id, or a part of it"),
		RunE: func(cmd *cobra.Command, args []string) error {
			cl, err := service(env)
			if err != nil {
				return err
			}
			req.Node = args[0]
			if err := env.Confirm(cmd.Context(), "permanently remove coordinator "+args[0]); err != nil {
				return err
			}
			res, err := cl.RemoveMember(cmd.Context(), req)
			if err != nil {
				return err
			}
			return env.Print(res, res.GetNode(), func() error {
				_, err := fmt.Fprintf(env.Out, "%s is no longer a member\n", res.GetNode())
				return err
			})
		},
	}
	cmd.Flags().BoolVar(&req.Force, "force", false, "remove the node even if too few other voters are reachable to keep a quorum, or if its ID is unknown")
	cmd.Flags().StringVarP(&req.Reason, "reason", "m", "", "`REASON` for the audit log")
	return cmd
}
