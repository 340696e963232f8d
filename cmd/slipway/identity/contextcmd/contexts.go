// Package contextcmd implements `slipway context` and `slipway whoami`.
package contextcmd

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
)

// Command returns `slipway context`.
func Command(env *cli.Env) *cobra.Command {
	return cli.Noun("context", "Manage saved server connections", listCommand(env), useCommand(env), addCommand(env), removeCommand(env))
}

func listCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List contexts",
		Args:    cli.AtMost(0),
		RunE: func(*cobra.Command, []string) error {
			file, err := cli.LoadContexts()
			if err != nil {
				return err
			}
			if env.Output == "name" {
				for _, ctx := range file.Contexts {
					fmt.Fprintln(env.Out, ctx.Name)
				}
				return nil
			}
			if env.Output != "table" {
				return env.PrintRaw(contextsJSON(file))
			}
			var rows [][]string
			for _, ctx := range file.Contexts {
				mark := ""
				if ctx.Name == file.Current {
					mark = "*"
				}
				rows = append(rows, []string{mark, ctx.Name, ctx.URL, cmp.Or(ctx.Tenant, "-")})
			}
			if len(rows) == 0 {
				_, err := fmt.Fprintln(env.Out, "no contexts; add one with: slipway context add NAME --server URL --token-file FILE")
				return err
			}
			return render.Table(env.Out, []string{"", "CONTEXT", "URL", "TENANT"}, rows)
		},
	}
}

// contextsJSON lists the contexts without their tokens.
func contextsJSON(file cli.ContextFile) []byte {
	type row struct {
		Name    string `json:"name"`
		URL     string `json:"url"`
		Tenant  string `json:"tenant"`
		Current bool   `json:"current"`
	}
	rows := []row{}
	for _, ctx := range file.Contexts {
		rows = append(rows, row{ctx.Name, ctx.URL, ctx.Tenant, ctx.Name == file.Current})
	}
	raw, err := json.Marshal(map[string]any{"contexts": rows})
	if err != nil {
		panic(err) // strings and bools always marshal
	}
	return raw
}

func useCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "use NAME",
		Short: "Set the default context",
		Args:  cli.Exactly(1, "a context"),
		RunE: func(_ *cobra.Command, args []string) error {
			file, err := cli.LoadContexts()
			if err != nil {
				return err
			}
			if file.Find(args[0]) == nil {
				return cli.Usagef("no context %q in %s", args[0], cli.ContextPath())
			}
			file.Current = args[0]
			return cli.SaveContexts(file)
		},
	}
}

func addCommand(env *cli.Env) *cobra.Command {
	var ctx cli.NamedContext
	cmd := &cobra.Command{
		Use:   "add NAME",
		Short: "Add or replace a context",
		Long: `Save a server connection under a name. The context also stores the global --tenant and
--ca-file flags. It becomes the default context if there is none yet.`,
		Example: `  slipway context add prod --server https://ci-1:7070,https://ci-2:7070 --token-file token --ca-file ca.pem`,
		Args:    cli.Exactly(1, "a name"),
		RunE: func(_ *cobra.Command, args []string) error {
			flag := "--server"
			if ctx.URL == "" && env.URL != "" {
				flag = "--url"
				ctx.URL = env.URL
			}
			if err := cli.CheckServers(flag, ctx.URL); err != nil {
				return err
			}
			file, err := cli.LoadContexts()
			if err != nil {
				return err
			}
			ctx.Name, ctx.Tenant = args[0], env.Tenant
			if env.CAFile != "" {
				if ctx.CAFile, err = filepath.Abs(env.CAFile); err != nil {
					return err
				}
				if _, err := os.Stat(ctx.CAFile); err != nil {
					return cli.Usagef("cannot find the certificates: %w", err)
				}
			}
			if ctx.TokenFile != "" {
				if ctx.TokenFile, err = filepath.Abs(ctx.TokenFile); err != nil {
					return err
				}
				if _, err := os.Stat(ctx.TokenFile); err != nil {
					return cli.Usagef("cannot find the token's file: %w", err)
				}
			}
			if old := file.Find(ctx.Name); old != nil {
				*old = ctx
			} else {
				file.Contexts = append(file.Contexts, ctx)
			}
			if file.Current == "" {
				file.Current = ctx.Name
			}
			return cli.SaveContexts(file)
		},
	}
	cmd.Flags().StringVar(&ctx.URL, "server", "", "`URL` of the server, or a comma-separated list of cluster members (required, or --url)")
	cmd.Flags().StringVar(&ctx.TokenFile, "token-file", "", "read the API token from `FILE`")
	return cmd
}

func removeCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "rm NAME",
		Short: "Remove a context",
		Args:  cli.Exactly(1, "a context"),
		RunE: func(_ *cobra.Command, args []string) error {
			file, err := cli.LoadContexts()
			if err != nil {
				return err
			}
			if file.Find(args[0]) == nil {
				return cli.Usagef("no context %q in %s", args[0], cli.ContextPath())
			}
			file.Contexts = slices.DeleteFunc(file.Contexts, func(x cli.NamedContext) bool { return x.Name == args[0] })
			if file.Current == args[0] {
				file.Current = ""
			}
			return cli.SaveContexts(file)
		},
	}
}
