package workflowcmd

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"path"
	"path/filepath"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/worktree"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/sources"
	"github.com/slipway-ci/slipway/shared/spec"
)

// affectedProject is a directory with changed sources. Service is empty if it has only workflows.
type affectedProject struct {
	Service   string          `json:"service"`
	Directory string          `json:"directory"`
	Files     []changedSource `json:"files"`
}

type changedSource struct {
	Path   string `json:"path"`
	Reason string `json:"reason"`
}

// AffectedCommand returns `slipway affected`.
func AffectedCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "affected [BASE]",
		Short: "List the services whose sources have changed, and why",
		Long: `List the services of this repository whose sources differ between the work tree and its merge base
with BASE, including uncommitted changes. BASE defaults to the default branch. No server is needed.
A directory that has workflows and no service file is listed without a service.`,
		Example: `  slipway affected
  slipway affected HEAD~1 -o json`,
		Args: cli.AtMost(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return affected(cmd.Context(), env, strings.Join(args, ""))
		},
	}
}

func affected(ctx context.Context, env *cli.Env, against string) error {
	tree, err := worktree.Read(ctx, ".", "")
	if err != nil {
		return err
	}
	if tree == nil || tree.SHA == "" {
		return cli.Usagef("this is not a git work tree with a commit")
	}
	against = cmp.Or(against, tree.DefaultBranch(ctx))
	if against == "" {
		return cli.Usagef("cannot find the default branch; name the base, as in `slipway affected origin/trunk`")
	}
	base, err := worktree.Git(ctx, tree.Root, "merge-base", "--end-of-options", against, tree.SHA)
	if err != nil {
		return cli.Usagef("cannot find a commit that %s and HEAD have in common; check the name, or fetch more of a shallow clone", against)
	}
	changed, err := tree.Diff(ctx, base, true)
	if err != nil {
		return err
	}
	found := []affectedProject{}
	for _, dir := range tree.Projects(ctx) {
		p, err := changedSources(ctx, env, tree, dir, changed)
		if err != nil {
			return err
		}
		if len(p.Files) > 0 {
			found = append(found, p)
		}
	}
	return printAffected(env, base, found)
}

func changedSources(ctx context.Context, env *cli.Env, tree *worktree.Tree, dir string, changed []string) (affectedProject, error) {
	result := affectedProject{Directory: path.Clean(dir)}
	project, invalid, err := tree.Project(ctx, dir)
	if err != nil {
		return result, err
	}
	for _, file := range invalid {
		fmt.Fprintf(env.Err, "warning: %s has errors, so the sources that it names are missing; see `slipway lint`\n", file)
	}
	set, err := sources.Of(project)
	if err != nil {
		return result, err
	}
	if project.Service != nil {
		result.Service = project.Service.Service
	}
	for _, file := range changed {
		reason := set.Why(file)
		if reason != "" {
			result.Files = append(result.Files, changedSource{file, reason})
		}
	}
	return result, nil
}

func printAffected(env *cli.Env, base string, found []affectedProject) error {
	switch {
	case env.Output == "name" || (env.Output == "table" && env.Quiet):
		for _, p := range found {
			if p.Service != "" {
				fmt.Fprintln(env.Out, p.Service)
			}
		}
		return nil
	case env.Output != "table":
		raw, _ := json.Marshal(map[string]any{"base": base, "affected": found}) // strings always encode
		return env.PrintRaw(raw)
	case len(found) == 0:
		_, err := fmt.Fprintf(env.Err, "no service's sources have changed since %.7s\n", base)
		return err
	}
	var rows [][]string
	for _, p := range found {
		why := p.Files[0].Path + ": " + p.Files[0].Reason
		if len(p.Files) > 1 {
			why += fmt.Sprintf(" (and %d more)", len(p.Files)-1)
		}
		rows = append(rows, []string{cmp.Or(p.Service, "-"), p.Directory, why})
	}
	return render.Table(env.Out, []string{"SERVICE", "DIRECTORY", "WHY"}, rows)
}

// lintSources warns of what keeps the releases of a service from following its sources. It needs a git work tree.
func lintSources(ctx context.Context, file string) (problems spec.Problems) {
	out, err := worktree.Git(ctx, filepath.Dir(file), "rev-parse", "--show-toplevel", "--show-prefix")
	if err != nil || filepath.Base(file) != path.Base(spec.ServicePath) {
		return nil
	}
	root, prefix, _ := strings.Cut(out, "\n")
	project, _, err := (&worktree.Tree{Root: root}).Project(ctx, path.Dir(path.Clean(prefix)))
	if err != nil { // linting the unreadable file reports it
		return nil
	}
	set, err := sources.Of(project)
	mistakes := []string{fmt.Sprint("cannot check the service's sources: ", err)}
	if err == nil {
		mistakes = sources.Mistakes(project, set, sync.OnceValue(worktree.Files(ctx, root, "").ListFiles))
	}
	for _, mistake := range mistakes {
		problems = append(problems, spec.Problem{File: file, Line: 1, Col: 1, Severity: spec.Warning, Code: "sources", Msg: mistake})
	}
	return problems
}

// lintFilters warns of the inputs of a workflow's steps that its `paths` or `if_changed` miss. It needs a git work tree. w may be nil.
func lintFilters(ctx context.Context, file string, w *ci.Workflow) (problems spec.Problems) {
	if w == nil || !sources.DeclareInputs(w.Steps) {
		return nil
	}
	out, err := worktree.Git(ctx, filepath.Dir(file), "rev-parse", "--show-toplevel", "--show-prefix")
	if err != nil {
		return nil
	}
	root, prefix, _ := strings.Cut(out, "\n")
	project, _, err := (&worktree.Tree{Root: root}).Project(ctx, path.Dir(path.Clean(prefix)))
	if err != nil { // linting the unreadable file reports it
		return nil
	}
	gaps := sources.Gaps{Project: project, List: worktree.Files(ctx, root, "").ListFiles}
	// The sources can miss only the children in other links, which lint does not know.
	for _, gap := range gaps.OfFile(w, func(string) bool { return true }) {
		problems = append(problems, spec.Problem{File: file, Line: 1, Col: 1, Severity: spec.Warning, Code: sources.CodeUnwatched, Msg: gap})
	}
	return problems
}
