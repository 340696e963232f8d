package main

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/cmd/slipway/base/launch"
)

// join starts another agent of the fleet, in a process of its own, and returns when it
// is ready.
func (f *fleet) join(ctx context.Context, b *bed) (*launch.Process, error) {
	dir := filepath.Join(b.home, "agent")
	env := slices.Concat(f.env, []string{"SLIPWAY_URL=" + f.URL, "SLIPWAY_TOKEN=" + f.token})
	run := func(args ...string) (string, error) {
		cmd := exec.CommandContext(ctx, b.bin, args...)
		cmd.Env = env
		out, err := cmd.CombinedOutput()
		if err != nil {
			err = fmt.Errorf("cannot make an agent join: %w\n%s", err, out)
		}
		return strings.TrimSpace(string(out)), err
	}
	token, err := run("agent", "token", "create", "--ttl", "10m", "--quiet")
	if err != nil {
		return nil, err
	}
	if _, err := run("agent", "join", f.Node, "--token", token, "--data", dir, "--name", "bench"); err != nil {
		return nil, err
	}
	// Not tied to ctx: it is ended in order, by stopServer.
	cmd := exec.Command(b.bin, "-o", "json", "agent", "run", "--cancel-on-stop", "--data", dir)
	cmd.Env = env
	return startServer(cmd, dir+".log", new(any))
}
