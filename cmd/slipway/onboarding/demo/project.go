package demo

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
)

// project is what the demo builds. Its workflow has the steps build, test and signoff,
// and the parameters executor, image and signoff.
type project struct {
	title      string
	source     string // directory of the clone to copy to a new repository; empty builds the clone's commit
	workflow   string
	params     []string // NAME=VALUE for every run
	binary     string   // artifact of the step build; it has a version command
	retryStep  string
	retryParam string // NAME=VALUE for the retry of that step
}

// pushed reports whether a git push starts the project's runs. The demo commits only to
// a repository of its own.
func (p project) pushed() bool { return p.source != "" }

var exampleProject = project{
	title:     "the example service",
	source:    "deploy/examples/hello",
	workflow:  "build",
	binary:    "hello/out/hello",
	retryStep: "test", retryParam: "tests=TestHealth",
}

var selfProject = project{
	title:    "Slipway",
	workflow: "slipway",
	// These packages test quickly even with an empty cache. CI tests everything.
	params: []string{"packages=./shared/ci ./shared/workflow/expr/... ./shared/spec ./shared/base/lifecycle ./shared/runs/logpath" +
		" ./coordinator/state ./coordinator/runs/engine ./coordinator/fleet/queue ./coordinator/fleet/scheduler"},
	binary:    "slipway/out/slipway",
	retryStep: "vet", retryParam: "packages=./shared/ci",
}

// imageScript builds stepImage from the host's tools, so that the demo pulls nothing.
const imageScript, stepImage = "deploy/demo-image.sh", "slipway-demo/go:latest"

// findClone returns the root of the Slipway source tree that contains the working directory.
func findClone() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for {
		if _, err := os.Stat(filepath.Join(dir, imageScript)); err == nil {
			return dir, nil
		}
		if dir == filepath.Dir(dir) {
			return "", cli.Usagef("the demo needs files from Slipway's repository: run it in a clone")
		}
		dir = filepath.Dir(dir)
	}
}

// newRepository copies source to a new git repository in dir and commits it on main.
func newRepository(ctx context.Context, source, dir string) error {
	if err := os.CopyFS(dir, os.DirFS(source)); err != nil {
		return fmt.Errorf("cannot copy the example: %w", err)
	}
	for _, args := range [][]string{
		{"init", "--quiet"},
		{"symbolic-ref", "HEAD", "refs/heads/main"},
		{"add", "--all"},
		{"commit", "--quiet", "-m", "Add the example service"},
	} {
		if err := git(ctx, dir, args...); err != nil {
			return err
		}
	}
	return nil
}

// git runs git in the example's repository. The user's hooks, signing key and ignore
// rules must not apply there.
func git(ctx context.Context, dir string, args ...string) error {
	cmd := exec.CommandContext(ctx, "git", append([]string{"-c", "user.name=Slipway demo", "-c", "user.email=demo@example.com"}, args...)...)
	cmd.Dir, cmd.Env = dir, []string{"PATH=" + os.Getenv("PATH"), "GIT_CONFIG_NOSYSTEM=1"}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("git %s failed in the example's repository: %w: %s", shellWords(args), err, bytes.TrimSpace(out))
	}
	return nil
}
