// Package workflowcmd implements `slipway init`, `slipway lint` and `slipway schema`, which need no server.
package workflowcmd

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/internal/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/runs/worktree"
	"github.com/slipway-ci/slipway/internal/actions"
	"github.com/slipway-ci/slipway/shared/spec"
)

// lintRow is a problem as -o json prints it.
type lintRow struct {
	File     string `json:"file"`
	Line     int    `json:"line"`
	Column   int    `json:"column"`
	Severity string `json:"severity"`
	Code     string `json:"code"`
	Message  string `json:"message"`
	Hint     string `json:"hint"`
}

// LintCommand returns `slipway lint`.
func LintCommand(env *cli.Env) *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use:   "lint [FILE...]",
		Short: "Check workflow, service and policy files for errors",
		Long: `Check workflow, service and policy files without a server, and report all problems in one pass.
The default is every file in the nearest .slipway/ and in those below the current directory or,
without any, in .github/workflows and .gitea/workflows;
a FILE of - reads standard input. For a GitHub Actions workflow, it also lists what Slipway cannot run.
The exit code is 7 if there are errors, and 0 if there are only warnings.`,
		Example: `  slipway lint
  slipway lint --format github .slipway/release.yaml`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if format != "text" && format != "json" && format != "github" {
				return cli.Usagef("cannot print as %q: --format takes text, json or github", format)
			}
			if format == "text" && env.Output != "table" {
				format = "json"
			}
			return lint(cmd.Context(), env, args, format)
		},
	}
	cmd.Flags().StringVar(&format, "format", "text", "report `FORMAT`: text, json or github (annotations)")
	return cmd
}

func lint(ctx context.Context, env *cli.Env, files []string, format string) error {
	if len(files) == 0 {
		top := worktree.ProjectDir(ctx)
		for _, pattern := range []string{".slipway/*.yaml", ".slipway/*.yml"} {
			hits, err := filepath.Glob(filepath.Join(top, pattern))
			if err != nil {
				return err
			}
			files = append(files, hits...)
		}
		for _, file := range worktree.ProjectFiles(ctx, ".") {
			if !slices.Contains(files, filepath.FromSlash(file)) {
				files = append(files, filepath.FromSlash(file))
			}
		}
		files = slices.DeleteFunc(files, ignored)
		if len(files) == 0 {
			for _, dir := range actions.Directories {
				hits, _ := filepath.Glob(filepath.Join(top, dir, "*.y*ml")) // the pattern is valid
				files = append(files, hits...)
			}
		}
		if len(files) == 0 {
			return cli.Usagef("no workflow to check: there is no .slipway/*.yaml here; name a file, or `slipway init` writes one")
		}
	}
	var all spec.Problems
	for _, file := range files {
		found, err := lintFile(ctx, env, file)
		if err != nil {
			return err
		}
		all = append(all, found...)
	}
	if err := printProblems(env, all, format); err != nil {
		return err
	}
	failed := slices.ContainsFunc(all, func(p spec.Problem) bool { return p.Severity == spec.Error })
	if failed {
		return &cli.ExitError{Code: cli.ExitLint}
	}
	if format == "text" && !env.Quiet {
		fmt.Fprintf(env.Out, "%s: %s, %s\n", env.Style(env.Out).Green("ok"), render.Count(len(files), "file"), render.Count(len(all), "warning"))
	}
	return nil
}

func lintFile(ctx context.Context, env *cli.Env, file string) (spec.Problems, error) {
	info, err := os.Stat(file)
	if err == nil && info.IsDir() {
		return nil, cli.Usagef("%s is a directory; name the workflow files in it", file)
	}
	text, err := env.ReadWorkflow(ctx, file)
	if err != nil {
		return nil, err
	}
	isActions := actions.Is(file, text)
	if !isActions && spec.IsService(file, text) {
		workflows := workflowsBeside(file)
		problems := spec.LintService(text, spec.Options{File: file}, workflows)
		if workflows != nil {
			problems = append(spec.UnreadService(file, workflows), problems...)
			problems = append(problems, lintSources(ctx, file)...)
		}
		return append(problems, spec.CheckServiceNames(text, file, spec.Names{})...), nil
	}
	if !isActions && spec.IsPolicy(text) {
		_, problems := spec.ParsePolicy(text, file)
		return problems, nil
	}
	in := worktree.IncludesOfFile(ctx, file)
	in.Repository = worktree.Files(ctx, filepath.Dir(file), "")
	if !env.Quiet {
		in.Fetching = func(repo, ref string) { fmt.Fprintf(env.Err, "fetching %s at %s\n", repo, ref) }
	}
	problems := in.Parse(ctx, file, text)
	return append(problems, lintFilters(ctx, file, in.Workflow)...), nil
}

func printProblems(env *cli.Env, all spec.Problems, format string) error {
	switch format {
	case "json":
		rows := []lintRow{}
		for _, p := range all {
			rows = append(rows, lintRow{p.File, p.Line, p.Col, string(p.Severity), p.Code, p.Msg, p.Hint})
		}
		raw, err := json.Marshal(map[string]any{"problems": rows})
		if err != nil {
			return err
		}
		if env.Output == "table" {
			env.Output = "json"
		}
		return env.PrintRaw(raw)
	case "github":
		for _, p := range all {
			fmt.Fprintf(env.Out, "::%s file=%s,line=%d,col=%d::%s\n", p.Severity, p.File, p.Line, p.Col, strings.ReplaceAll(p.Msg, "\n", "%0A"))
		}
		return nil
	}
	if len(all) == 0 {
		return nil
	}
	_, err := fmt.Fprintln(env.Out, all.Error())
	return err
}
