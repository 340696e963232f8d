// Package varcmd implements `slipway var`.
package varcmd

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
)

// maxShown is how many bytes of a value the table shows.
const maxShown = 60

// Command returns `slipway var`.
func Command(env *cli.Env) *cobra.Command {
	cmd := cli.Noun("var", "Manage the variables that workflows read as vars.NAME", setCommand(env), listCommand(env), removeCommand(env))
	cmd.Aliases = append(cmd.Aliases, "variable")
	return cmd
}

func setCommand(env *cli.Env) *cobra.Command {
	var link *cli.Link
	cmd := &cobra.Command{
		Use:   "set NAME VALUE",
		Short: "Store a variable",
		Long: `Store a variable for the runs that are created from now on. Names are case-insensitive.
Every run and viewer of the tenant can read the value, and the audit log records it:
store anything confidential with "slipway secret set".`,
		Example: `  slipway var set REGION eu-west-1
  slipway var set -- GOFLAGS -mod=readonly`,
		Args: cli.Exactly(2, "a name and a value"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := ci.CheckVariableValue(args[1]); err != nil {
				return cli.Usagef("%w", err)
			}
			variables, err := cli.Service(env, slipwayv1connect.NewVariableServiceClient)
			if err != nil {
				return err
			}
			res, err := variables.SetVariable(cmd.Context(), &pb.SetVariableRequest{
				Tenant: env.Tenant, Name: args[0], Value: args[1], Repo: link.Repo(), Path: link.Path,
			})
			if err != nil {
				return err
			}
			v := res.GetVariable()
			runs := "new runs"
			if v.GetRepo() != "" {
				runs += " of " + v.GetRepo()
			}
			return env.Print(v, v.GetName(), env.Line("stored variable %s in tenant %s, for %s", v.GetName(), v.GetTenant(), runs))
		},
	}
	link = cli.LinkFlags(cmd, "limit it to the runs of this linked `REPO`")
	return cmd
}

func listCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List a tenant's variables with their values",
		Long:    `List a tenant's variables. The table shortens long values; -o json has them in full.`,
		Args:    cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			variables, err := cli.Service(env, slipwayv1connect.NewVariableServiceClient)
			if err != nil {
				return err
			}
			res, err := variables.ListVariables(cmd.Context(), &pb.ListVariablesRequest{Tenant: env.Tenant})
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetVariables(), (*pb.Variable).GetName, func() error {
				header := []string{"NAME", "VALUE", "SET", "BY"}
				if slices.ContainsFunc(res.GetVariables(), func(v *pb.Variable) bool { return v.GetRepo() != "" }) {
					header = append(header, "REPOSITORY")
				}
				var rows [][]string
				for _, v := range res.GetVariables() {
					row := []string{v.GetName(), shown(v.GetValue()), render.Ago(v.GetSetAt(), time.Now()), v.GetSetBy(), cmp.Or(v.GetRepo(), "-")}
					rows = append(rows, row[:len(header)])
				}
				return render.Table(env.Out, header, rows)
			})
		},
	}
}

// shown returns a value as one short, printable line.
func shown(value string) string {
	text := ci.Cut(value, maxShown)
	cut := len(text) < len(value)
	if text == "" || text != strings.TrimSpace(text) || strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) }) {
		text = strconv.Quote(text)
	}
	if cut {
		text += "…"
	}
	return text
}

func removeCommand(env *cli.Env) *cobra.Command {
	var link *cli.Link
	cmd := &cobra.Command{
		Use:     "rm NAME",
		Aliases: []string{"remove"},
		Short:   "Remove a variable",
		Args:    cli.Exactly(1, "the name of a variable"),
		RunE: func(cmd *cobra.Command, args []string) error {
			variables, err := cli.Service(env, slipwayv1connect.NewVariableServiceClient)
			if err != nil {
				return err
			}
			res, err := variables.RemoveVariable(cmd.Context(), &pb.RemoveVariableRequest{
				Tenant: env.Tenant, Name: args[0], Repo: link.Repo(), Path: link.Path,
			})
			if err != nil {
				return err
			}
			name := strings.ToUpper(args[0])
			return env.Print(res, name, env.Line("removed variable %s", name))
		},
	}
	link = cli.LinkFlags(cmd, "remove the variable of this linked `REPO`")
	return cmd
}
