// Package poolcmd implements `slipway pool`.
package poolcmd

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// Command returns `slipway pool`.
func Command(env *cli.Env) *cobra.Command {
	return cli.Noun("pool", "Manage agent pools",
		createCommand(env), listCommand(env), showCommand(env), scaleCommand(env), refreshCommand(env), unscaleCommand(env), removeCommand(env))
}

// Audience describes whose steps a pool runs.
func Audience(p *pb.Pool) string {
	if p.GetShared() {
		return "every tenant"
	}
	return "tenant " + p.GetTenant() + " alone"
}

func createCommand(env *cli.Env) *cobra.Command {
	var req pb.CreatePoolRequest
	cmd := &cobra.Command{
		Use:   "create POOL --tenant TENANT | --shared",
		Short: "Create a pool for one tenant, or a shared pool",
		Long: `Create a pool of agents. With --tenant, both the coordinators and the pool's agents
refuse steps of other tenants. With --shared, the pool runs steps of all tenants. This
choice is permanent.

To add agents, create a join token with "slipway agent token create --pool POOL".`,
		Example: `  slipway pool create shop-builders --tenant shop`,
		Args:    cli.Exactly(1, "a name for the pool"),
		RunE: func(cmd *cobra.Command, args []string) error {
			ids, err := env.Identities()
			if err != nil {
				return err
			}
			if req.Name = args[0]; !req.GetShared() {
				req.Tenant = env.Tenant
			}
			if req.GetTenant() == "" && !req.GetShared() {
				return cli.Usagef("specify the owner of pool %s: --tenant TENANT, or --shared", req.GetName())
			}
			res, err := ids.CreatePool(cmd.Context(), &req)
			if err != nil {
				return err
			}
			return env.Print(res.GetPool(), res.GetPool().GetName(), func() error {
				_, err := fmt.Fprintf(env.Out, "pool %s runs steps of %s\n", res.GetPool().GetName(), Audience(res.GetPool()))
				return err
			})
		},
	}
	cmd.Flags().BoolVar(&req.Shared, "shared", false, "run steps of all tenants")
	return cmd
}

func listCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List the pools that can run your steps",
		Args:    cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			ids, err := env.Identities()
			if err != nil {
				return err
			}
			res, err := ids.ListPools(cmd.Context(), &pb.ListPoolsRequest{})
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetPools(), (*pb.Pool).GetName, func() error {
				var rows [][]string
				for _, p := range res.GetPools() {
					rows = append(rows, []string{p.GetName(), Audience(p), fmt.Sprint(p.GetAgents())})
				}
				return render.Table(env.Out, []string{"POOL", "RUNS STEPS OF", "AGENTS"}, rows)
			})
		},
	}
}

func removeCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "rm POOL",
		Short: "Remove a pool that has no agents",
		Args:  cli.Exactly(1, "a pool"),
		RunE: func(cmd *cobra.Command, args []string) error {
			ids, err := env.Identities()
			if err != nil {
				return err
			}
			res, err := ids.RemovePool(cmd.Context(), &pb.RemovePoolRequest{Name: args[0]})
			if err != nil {
				return err
			}
			return env.Print(res, args[0], func() error {
				_, err := fmt.Fprintf(env.Out, "pool %s is removed\n", args[0])
				return err
			})
		},
	}
}
