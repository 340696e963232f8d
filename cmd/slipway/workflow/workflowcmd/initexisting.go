package workflowcmd

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/kballard/go-shellquote"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/worktree"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
)

// existingCI is the CI that the working directory has before `slipway init`.
type existingCI struct {
	Workflows forecasts `json:"workflows,omitempty"`
	// Link is the command that makes pushes start the Workflows.
	Link  string     `json:"link,omitempty"`
	Other []pipeline `json:"other_ci,omitempty"`

	advisor *advisor // nil without Workflows
}

// pipeline is a file of a CI system whose language Slipway does not run.
type pipeline struct {
	System string `json:"system"`
	Path   string `json:"path"`
}

// otherCI returns the first file of each such system.
func otherCI() (found []pipeline) {
	for _, known := range []pipeline{
		{"Buildkite", ".buildkite/*.y*ml"},
		{"Buildkite", "buildkite.y*ml"},
		{"CircleCI", ".circleci/config.y*ml"},
		{"GitLab", ".gitlab-ci.y*ml"},
		{"Woodpecker", ".woodpecker.y*ml"},
		{"Woodpecker", ".woodpecker/*.y*ml"},
	} {
		hits, _ := filepath.Glob(known.Path) // the pattern is valid
		if len(hits) > 0 {
			found = append(found, pipeline{known.System, hits[0]})
		}
	}
	return found
}

// portingNotes returns a line for each pipeline, each after a line break.
func portingNotes(pipelines []pipeline) string {
	var b strings.Builder
	for _, p := range pipelines {
		fmt.Fprintf(&b, "\nSlipway does not run %s's %s: to port its jobs, see `slipway docs ci/migrating`; `slipway lint %[2]s` names the equivalents of its keys",
			p.System, p.Path)
	}
	return b.String()
}

// findCI reads the CI of the working directory, which is dir in its repository.
func findCI(ctx context.Context, env *cli.Env, dir string) existingCI {
	found := existingCI{Other: otherCI()}
	files := actionsFiles(".")
	if len(files) > 0 {
		found.advisor = newAdvisor(ctx, env)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			found.Workflows = append(found.Workflows, unreadable(file, err))
			continue
		}
		forecast, _ := found.advisor.examine(ctx, worktree.IncludesOfFile(ctx, file), file, text) // `slipway lint` reports the problems
		found.Workflows = append(found.Workflows, forecast)
	}
	found.Workflows = found.Workflows.withoutCalled()
	if len(found.Workflows) == 0 {
		return found
	}
	origin, _ := worktree.Git(ctx, ".", "config", "--get", "remote.origin.url") // empty without one
	origin, _ = ci.SplitRepoLogin(origin)
	words := []string{"slipway", "repo", "link", cmp.Or(origin, "URL"), "--actions"}
	if dir != "" {
		words = append(words, "--path", dir)
	}
	found.Link = shellquote.Join(append(words, found.Workflows.linkFlags()...)...)
	return found
}

// triedFor returns the workflows in which `slipway try` can start a job, for a pull request to base or for a push of its
// new branch. Their text does not show which of them test the project.
func (e existingCI) triedFor(base string) forecasts {
	return slices.DeleteFunc(slices.Clone(e.Workflows), func(f *actions.Forecast) bool { return !f.RunsForChange(ci.TryBranch, base) })
}

func (all forecasts) names() string {
	var names []string
	for _, f := range all {
		names = append(names, filepath.Base(f.File))
	}
	return strings.Join(names, ", ")
}

func (e existingCI) summary() string {
	var text string
	if len(e.Workflows) > 0 {
		text = "found GitHub Actions workflows:\n" + e.Workflows.table(nil, e.advisor)
	}
	return text + strings.TrimPrefix(portingNotes(e.Other)+"\n", "\n")
}
