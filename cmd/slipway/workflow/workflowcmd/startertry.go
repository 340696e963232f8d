package workflowcmd

import (
	"context"
	"path"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/cmd/slipway/runs/worktree"
	"github.com/slipway-ci/slipway/shared/base/shellword"
	"github.com/slipway-ci/slipway/shared/onboarding/project"
)

// Starter is the workflow that `slipway init` would write for the working directory.
type Starter struct {
	Text string
	// Notes say what its steps run.
	Notes []string
	// RunsTests is false if the workflow only asks for their command.
	RunsTests bool
	// Exists means that init would write nothing, because the directory has that file.
	Exists bool
}

// NewStarter returns that workflow. A command takes the place of the tests, in the project's first step.
func NewStarter(ctx context.Context, command string) (Starter, error) {
	found, err := inspect(ctx, false)
	if err != nil {
		return Starter{}, err
	}
	prefix, err := worktree.Git(ctx, ".", "rev-parse", "--show-prefix")
	if err != nil {
		return Starter{}, err
	}
	here := path.Clean(prefix)
	dir := path.Join(here, found.testsDir)
	file := starterFile{Path: workflowIn(".")}
	if command == "" {
		tested := file.fillWorkflow(found.tests, dir, defaultBranch(ctx), ignoredInClones(ctx))
		return Starter{Text: file.text, Notes: file.Notes, RunsTests: tested, Exists: exists(file.Path)}, nil
	}
	step := unknownProject()
	starters := found.tests.Starters()
	own := slices.IndexFunc(starters, func(s *project.Starter) bool { return s.Dir == "." })
	if own >= 0 {
		step = starters[own]
	}
	step.HasTests, step.Test = true, command
	if here != dir { // a member of a workspace installs at its top
		step.Test = "cd " + shellword.Quote("./"+strings.TrimPrefix(here, dir+"/")) + "\n" + command
	}
	ignored := ignoredInClones(ctx)
	step.KeepOutput(func(output string) bool { return ignored(path.Join(dir, output)) })
	var w workflowText
	w.line("name: command\nsteps:")
	w.step("command", step, dir, found.tests.Checkout(step))
	return Starter{Text: w.String(), Notes: []string{"the command runs in the image " + step.Image}, RunsTests: true}, nil
}
