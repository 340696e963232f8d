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

	"github.com/kballard/go-shellquote"
	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/worktree"
	"github.com/slipway-ci/slipway/shared/actions"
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
	var report lintReport
	cmd := &cobra.Command{
		Use:   "lint [FILE...]",
		Short: "Check workflow, service and policy files for errors",
		Long: `Check workflow, service and policy files without a server, and report all problems in one pass.
The default is every file in the nearest .slipway/, in those below the current directory, and in
.github/workflows and .gitea/workflows; a FILE of - reads standard input.

Each job of a GitHub Actions workflow gets one line, which says whether it runs, is held back or
fails. That is for the runners of the configured cluster, if it answers, and otherwise for the one
that "slipway try" builds. The last line starts with "ok" only if every workflow can pass.

A warning ends with its code. Silence it with --ignore CODE, or with the comment
"# slipway-ignore: CODE" on its line, above it, or at the top of its file.

The exit code is 7 if there are errors, and otherwise 0. Beside files in .slipway/, the errors
of an Actions workflow count only if you name it.`,
		Example: `  slipway lint
  slipway lint --ignore runner_image
  slipway lint --format github .slipway/release.yaml`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if format != "text" && format != "json" && format != "github" {
				return cli.Usagef("cannot print as %q: --format takes text, json or github", format)
			}
			if format == "text" && env.Output != "table" {
				format = "json"
			}
			return report.lint(cmd.Context(), env, args, format)
		},
	}
	cmd.Flags().StringVar(&format, "format", "text", "report `FORMAT`: text, json or github (annotations)")
	cmd.Flags().StringSliceVar(&report.ignored, "ignore", nil, "silence the warnings with these comma-separated `CODES`")
	cmd.Flags().BoolVarP(&report.verbose, "verbose", "v", false, "print each warning of an Actions job, and not only its one line")
	return cmd
}

// nativeFiles lists the files in the .slipway directories of a project and below the working directory.
func nativeFiles(ctx context.Context, project string) (files []string) {
	for _, pattern := range []string{".slipway/*.yaml", ".slipway/*.yml"} {
		hits, _ := filepath.Glob(filepath.Join(project, pattern)) // the pattern is valid
		files = append(files, hits...)
	}
	for _, file := range worktree.ProjectFiles(ctx, ".") {
		if !slices.Contains(files, filepath.FromSlash(file)) {
			files = append(files, filepath.FromSlash(file))
		}
	}
	return slices.DeleteFunc(files, ignored)
}

// lintReport is the result for all files.
type lintReport struct {
	ignored []string // codes
	verbose bool

	problems  spec.Problems
	workflows forecasts
	advisor   *advisor // nil before the first GitHub Actions workflow
}

func (r *lintReport) lint(ctx context.Context, env *cli.Env, files []string, format string) error {
	// A project with files of its own may keep its Actions workflows for GitHub, so their errors are warnings.
	var optional []string
	if len(files) == 0 {
		top := worktree.ProjectDir(ctx)
		files = nativeFiles(ctx, top)
		existing := actionsFiles(top)
		if len(files) > 0 {
			optional = existing
		}
		files = append(files, existing...)
	}
	if len(files) == 0 {
		return cli.Usagef("no workflow to check: there is no .slipway/*.yaml here; name a file, or `slipway init` writes one%s", portingNotes(otherCI()))
	}
	for _, file := range files {
		found, err := r.check(ctx, env, file)
		switch {
		case slices.Contains(optional, file) && err != nil:
			r.askCluster(ctx, env)
			r.workflows = append(r.workflows, unreadable(file, err))
		case slices.Contains(optional, file):
			for i := range found {
				found[i].Severity = spec.Warning
			}
		case err != nil:
			return err
		}
		for _, p := range found {
			// A called workflow is read once for itself and once for each caller.
			repeated := p.Severity == spec.Warning && slices.Contains(r.problems, p)
			ignored := p.Severity == spec.Warning && slices.Contains(r.ignored, p.Code)
			if !repeated && !ignored {
				r.problems = append(r.problems, p)
			}
		}
	}
	r.workflows = r.workflows.withoutCalled()
	if err := r.printProblems(env, format); err != nil {
		return err
	}
	if format == "text" && !env.Quiet {
		r.printSummary(env, len(files))
	}
	if len(r.problems.Errors()) > 0 {
		return &cli.ExitError{Code: cli.ExitLint}
	}
	return nil
}

// blockingCodes are those of the warnings about a native step that cannot pass.
var blockingCodes = []string{"unsupported_system", "foreign_command"}

func (r *lintReport) printSummary(env *cli.Env, files int) {
	fmt.Fprint(env.Out, r.workflows.table(r.problems, r.advisor))
	ofImage := slices.ContainsFunc(r.problems, func(p spec.Problem) bool { return p.Code == actions.CodeImage })
	if ofImage && !r.advisor.fromCluster {
		fmt.Fprintln(env.Out, "if the cluster has a runner image of its own, check with: slipway lint --ignore "+actions.CodeImage)
	}
	flags := r.workflows.linkFlags()
	if len(flags) > 0 {
		fmt.Fprintln(env.Out, "to leave out the jobs that cannot work here, link with: "+shellquote.Join(flags...))
	}
	if len(r.problems.Errors()) > 0 {
		return
	}
	var blocked []string
	for _, p := range r.problems {
		if slices.Contains(blockingCodes, p.Code) {
			blocked = append(blocked, filepath.Base(p.File))
		}
	}
	for _, w := range r.workflows {
		if !w.CanPass {
			blocked = append(blocked, filepath.Base(w.File))
		}
	}
	counts := render.Count(files, "file") + ", " + render.Count(len(r.problems), "warning")
	if len(blocked) > 0 {
		fmt.Fprintf(env.Out, "%s: %s; see %s\n", env.Style(env.Out).Paint("33", "not ready"), counts, strings.Join(slices.Compact(blocked), ", "))
		return
	}
	fmt.Fprintf(env.Out, "%s: %s\n", env.Style(env.Out).Green("ok"), counts)
}

// check returns the problems of a file, and records its forecast if it is a GitHub Actions workflow.
func (r *lintReport) check(ctx context.Context, env *cli.Env, file string) (spec.Problems, error) {
	info, err := os.Stat(file)
	if err == nil && info.IsDir() {
		return nil, cli.Usagef("%s is a directory; name the workflow files in it", file)
	}
	text, err := env.ReadWorkflow(ctx, file)
	if err != nil {
		return nil, err
	}
	return r.checkText(ctx, env, file, text).Unsilenced(file, text), nil
}

func (r *lintReport) checkText(ctx context.Context, env *cli.Env, file string, text []byte) spec.Problems {
	isActions := actions.Is(file, text)
	if !isActions && spec.IsService(file, text) {
		workflows := workflowsBeside(file)
		problems := spec.LintService(text, spec.Options{File: file}, workflows)
		if workflows != nil {
			problems = append(spec.UnreadService(file, workflows), problems...)
			problems = append(problems, lintSources(ctx, file)...)
		}
		return append(problems, spec.CheckServiceNames(text, file, spec.Names{})...)
	}
	if !isActions && spec.IsPolicy(text) {
		_, problems := spec.ParsePolicy(text, file, nil)
		return problems
	}
	in := worktree.IncludesOfFile(ctx, file)
	in.Repository = worktree.Files(ctx, filepath.Dir(file), "")
	if !env.Quiet {
		in.Fetching = func(repo, ref string) { fmt.Fprintf(env.Err, "fetching %s at %s\n", repo, ref) }
	}
	if !isActions {
		problems := in.Parse(ctx, file, text)
		return append(problems, lintFilters(ctx, file, in.Workflow)...)
	}
	r.askCluster(ctx, env)
	forecast, problems := r.advisor.examine(ctx, in, file, text, r.ignored...)
	r.workflows = append(r.workflows, forecast)
	return append(problems, lintFilters(ctx, file, in.Workflow)...)
}

// askCluster sets the advisor once. Only GitHub Actions workflows need it, so other files cause no request.
func (r *lintReport) askCluster(ctx context.Context, env *cli.Env) {
	if r.advisor == nil {
		r.advisor = newAdvisor(ctx, env)
	}
}

func (r *lintReport) printProblems(env *cli.Env, format string) error {
	all := r.problems
	switch format {
	case "json":
		rows := []lintRow{}
		for _, p := range all {
			rows = append(rows, lintRow{p.File, p.Line, p.Col, string(p.Severity), p.Code, p.Msg, p.Hint})
		}
		raw, err := json.Marshal(map[string]any{"problems": rows, "workflows": append(forecasts{}, r.workflows...)})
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
	var text strings.Builder
	for _, p := range all {
		inTable := !r.verbose && !env.Quiet && r.workflows.covers(p)
		if inTable {
			continue
		}
		headline, excerpt, _ := strings.Cut(p.String()+"\n", "\n")
		if p.Severity == spec.Warning {
			headline += " [" + p.Code + "]"
		}
		text.WriteString(headline + "\n" + excerpt)
	}
	_, err := fmt.Fprint(env.Out, text.String())
	return err
}
