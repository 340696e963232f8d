// Package cluster implements the `slipway cluster` commands that run on any machine.
package cluster

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cmd/jointoken"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/pki"
)

// Command returns `slipway cluster`. The caller adds the subcommands that need Linux.
func Command(env *cli.Env) *cobra.Command {
	return cli.Noun("cluster", "The coordinators' cluster: make one, look at it, change its members, save and restore its state",
		initCommand(env), statusCommand(env), membersCommand(env), transferCommand(env), removeCommand(env), rotateGossipKeyCommand(env), rotateCACommand(env),
		cli.Noun("snapshot", "The whole state in one file", saveCommand(env), restoreCommand(env)), logCommand(env),
		jointoken.Command(env, jointoken.Coordinator))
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
		Short: "Make the secret of a new cluster, to copy to its coordinators",
		Long: `Make the secret of a new cluster: the key of its certificate authority and that of
its gossip, in one file of mode 0600. Every coordinator needs the same one, and
nobody else may have it. A coordinator with bootstrap_expect: 1 makes its own.`,
		Args: cli.AtMost(0),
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
				_, err := fmt.Fprintf(env.Out, "made the secret of cluster %s in %s\ncopy it to each coordinator's secret_file, and keep one copy apart\n", made.Cluster, file)
				return err
			})
		},
	}
	cmd.Flags().StringVar(&file, "secret", "", "the file to make")
	return cmd
}

func statusCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "status",
		Short: "Who leads, how many may fail, and what is not as it should be",
		Args:  cli.AtMost(0),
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
				return nil
			})
		},
	}
}

func getCluster(ctx context.Context, env *cli.Env) (*pb.GetClusterResponse, error) {
	cl, err := service(env)
	if err != nil {
		return nil, err
	}
	return cl.GetCluster(ctx, &pb.GetClusterRequest{})
}

func membersCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "members",
		Short: "List the coordinators",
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
		Short: "Make another voter the leader",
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
		Short: "Take a coordinator out for good",
		Long: `Take a coordinator out of the cluster for good: its certificate counts no more, and
its id never comes back. To have the host back as a member, give it an empty data
folder. A coordinator that is only away needs no removing: it is a member again as
soon as it is back.`,
		Args: cli.Exactly(1, "a node: its id, or a part of it"),
		RunE: func(cmd *cobra.Command, args []string) error {
			cl, err := service(env)
			if err != nil {
				return err
			}
			req.Node = args[0]
			if err := env.Confirm(cmd.Context(), "take coordinator "+args[0]+" out for good"); err != nil {
				return err
			}
			res, err := cl.RemoveMember(cmd.Context(), req)
			if err != nil {
				return err
			}
			return env.Print(res, res.GetNode(), func() error {
				_, err := fmt.Fprintf(env.Out, "%s is no member any more\n", res.GetNode())
				return err
			})
		},
	}
	cmd.Flags().BoolVar(&req.Force, "force", false, "also where too few voters answer to go on without it")
	cmd.Flags().StringVar(&req.Reason, "reason", "", "why, for the audit")
	return cmd
}
