package workflow

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/internal/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/localfile"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/worktree"
)

// InitCommand returns `slipway init`.
func InitCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "init",
		Short: "Create .slipway/workflow.yaml for the project in this directory",
		Long: `Create a workflow that tests the project in this directory, with triggers for pushes and
pull requests and caches for its dependencies. It recognizes Go, Node (npm, Yarn, pnpm,
Bun), Python (pip, uv, Poetry), Rust, Java (Maven, Gradle) and make.`,
		Example: `  slipway init
  slipway run --local --follow`,
		Args: cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error { return initProject(cmd.Context(), env) },
	}
}

func initProject(ctx context.Context, env *cli.Env) error {
	path := filepath.Join(".slipway", "workflow.yaml")
	if _, err := os.Stat(path); err == nil {
		return cli.Usagef("%s is there already; edit it, and check it with `slipway lint`", path)
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return fmt.Errorf("cannot write %s: %w", path, err)
	}
	next := "slipway run --local --follow"
	prefix, err := worktree.Git(ctx, ".", "rev-parse", "--show-prefix")
	if err != nil {
		next = "git init && " + next
	} else if prefix != "" {
		next += " -f " + path
	}
	chosen, dir := detect("."), strings.TrimSuffix(prefix, "/")
	if err := localfile.Write(path, []byte(chosen.text(dir, defaultBranch(ctx))), 0o644); err != nil {
		return err
	}
	if dir != "" && !env.Quiet {
		fmt.Fprintf(env.Err, "note: for triggers, link this directory with `slipway repo link URL --path %s`\n", dir)
	}
	_, err = fmt.Fprintf(env.Out, "wrote %s (%s)\ncheck it with: slipway lint\nrun it with:   %s\n", path,
		cmp.Or(chosen.kind(), "no known kind of project found"), next)
	return err
}

// defaultBranch returns the short name of the default branch, else of the current one.
func defaultBranch(ctx context.Context) string {
	ref := (&worktree.Tree{Root: "."}).DefaultBranch(ctx)
	if ref == "" {
		ref, _ = worktree.Git(ctx, ".", "symbolic-ref", "--quiet", "HEAD") // empty outside of git
	}
	return cmp.Or(strings.TrimPrefix(strings.TrimPrefix(ref, "refs/remotes/origin/"), "refs/heads/"), "main")
}
