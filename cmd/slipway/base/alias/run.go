package alias

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/runs/worktree"
)

// sourceFlags make `slipway run` read its workflow from somewhere other than the work tree or its HEAD.
var sourceFlags = []string{"--repo", "--ref", "--sha", "--commit", "--file", "-f"}

// RunVerbs turns `run ls` into `runs ls`, and likewise for the other verbs of `runs`. It leaves
// the arguments as they are if they may name a workflow, because `run ls` starts the workflow ls.
func RunVerbs(ctx context.Context, root *cobra.Command, args []string) []string {
	if len(args) > 0 && strings.HasPrefix(args[0], cobra.ShellCompRequestCmd) {
		return append(args[:1:1], RunVerbs(ctx, root, args[1:])...)
	}
	for i := 0; i+1 < len(args); i++ {
		if args[i] != "run" || child(child(root, "runs"), args[i+1]) == nil {
			continue
		}
		before, _, _ := root.Find(args[:i]) // an unknown command fails later
		through, _, _ := root.Find(args[:i+1])
		if before == root && through == child(root, "run") && !mayBeWorkflow(ctx, args[i+1], args) {
			return slices.Concat(args[:i], []string{"runs"}, args[i+1:])
		}
	}
	return args
}

func mayBeWorkflow(ctx context.Context, name string, args []string) bool {
	for _, arg := range args {
		if flag, _, _ := strings.Cut(arg, "="); slices.Contains(sourceFlags, flag) {
			return true
		}
	}
	tree, err := worktree.Read(ctx, ".", "")
	if err != nil || tree == nil {
		return false
	}
	_, local := tree.FindWorkflow(ctx, name, true)
	_, committed := tree.FindWorkflow(ctx, name, false)
	return local == nil || committed == nil
}
