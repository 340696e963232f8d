package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"
)

// checkout is a clone of one commit with a build cache of its own.
type checkout struct {
	dir     string
	modules []string
	actions []action // of its build
	// cpu and wall add up the times of make, with all processes that it has waited for.
	cpu, wall time.Duration
}

// checkOut also downloads the commit's modules, so that no measurement includes that.
func checkOut(ctx context.Context, dir, commit string) (*checkout, error) {
	cmd := exec.CommandContext(ctx, "sh", "-ec", `commit=$(git rev-parse --verify "$1^{commit}")
		git clone -q --shared --no-checkout . "$0/src"
		cd "$0/src"
		git checkout -q --detach "$commit"
		go mod download
		go list -e -deps -f '{{with .Module}}{{.Path}}{{end}}' ./cmd/slipway`, dir, commit)
	cmd.Stderr = os.Stderr
	modules, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("cannot check out %s: %w", commit, err)
	}
	return &checkout{dir: dir, modules: strings.Fields(string(modules))}, nil
}

// make leaves the compiler's flags to the commit's own Makefile.
func (c *checkout) make(ctx context.Context, target, goFlags string) error {
	cmd := exec.CommandContext(ctx, "make", "-s", target)
	cmd.Dir = c.dir + "/src"
	cmd.Env = append(cmd.Environ(), "MAKEFLAGS=", "ARGS=", "SLIPWAY_SEED=1", "GOCACHE="+c.dir+"/cache", "GOFLAGS=-buildvcs=false "+goFlags)
	cmd.Stdout = os.Stderr
	cmd.Stderr = os.Stderr
	started := time.Now()
	err := cmd.Run()
	if err != nil {
		return fmt.Errorf("make %s in %s: %w", target, cmd.Dir, err)
	}
	c.wall += time.Since(started)
	c.cpu += cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	return nil
}

// build makes the init first, because each `go build` overwrites the action graph.
func (c *checkout) build(ctx context.Context) error {
	graph := c.dir + "/actions.json"
	for _, target := range []string{"agent/stepinit/embedded/bin/slipway-init", "build"} {
		err := c.make(ctx, target, "-debug-actiongraph="+graph)
		if err != nil {
			return err
		}
		data, err := os.ReadFile(graph)
		if err != nil {
			return err
		}
		var actions []action
		err = json.Unmarshal(data, &actions)
		if err != nil {
			return err
		}
		c.actions = append(c.actions, actions...)
	}
	return nil
}

func (c *checkout) test(ctx context.Context) error { return c.make(ctx, "test", "") }
