package demo

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/slipway-ci/slipway/shared/base/retry"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// link creates the bare repository that the demo pushes to, and links it.
func (d *demo) link(ctx context.Context) error {
	if !d.project.pushed() {
		return nil
	}
	d.title("Link a git repository, so that a push starts its workflow")
	begun, origin := time.Now(), d.root+".git"
	for _, args := range [][]string{
		{"init", "--quiet", "--bare", origin},
		{"--git-dir", origin, "symbolic-ref", "HEAD", "refs/heads/main"},
		{"remote", "add", "origin", origin},
	} {
		if err := git(ctx, d.root, args...); err != nil {
			return err
		}
	}
	if err := d.slipway(ctx, "repo", "link", origin, "--poll", "1s"); err != nil {
		return err
	}
	d.row("repository linked", time.Since(begun), "a local path, polled every second")
	return nil
}

// start runs the project's workflow, follows it and returns its exit code.
func (d *demo) start(ctx context.Context, signoff, message string) (int, error) {
	if !d.project.pushed() {
		args := []string{"run", d.project.workflow, "--follow"}
		for _, p := range d.params(signoff) {
			args = append(args, "--param", p)
		}
		return d.code(ctx, args...)
	}
	file := filepath.Join(d.root, ".slipway", d.project.workflow+".yaml")
	text, err := os.ReadFile(file)
	if err == nil {
		text, err = withDefaults(text, d.params(signoff))
	}
	if err == nil {
		err = os.WriteFile(file, text, 0o644)
	}
	if err != nil {
		return 0, err
	}
	fmt.Fprintf(d.cli.Out, "set the workflow's defaults: %s\n", strings.Join(d.params(signoff), ", "))
	if err := d.push(ctx, message); err != nil {
		return 0, err
	}
	return d.code(ctx, "runs", "watch", d.pushedRunID, "--logs")
}

// push commits and pushes all changes, and waits for the run that they start.
func (d *demo) push(ctx context.Context, message string) (err error) {
	for _, args := range [][]string{{"commit", "-am", message}, {"push", "origin", "main"}} {
		fmt.Fprintln(d.cli.Out, d.cli.Style(d.cli.Out).Dim("$ git "+shellWords(args)))
		if err := git(ctx, d.root, args...); err != nil {
			return err
		}
	}
	d.pushes++
	d.pushedRunID, err = d.pushedRun(ctx)
	return err
}

// withDefaults sets the defaults of parameters, given as NAME=VALUE, in a workflow that
// declares each on one line. A run that a push starts has no other source for them.
func withDefaults(workflow []byte, params []string) ([]byte, error) {
	for _, p := range params {
		name, value, _ := strings.Cut(p, "=")
		declaration := regexp.MustCompile(`(?m)^(  ` + name + `: \{.*default: )[^,}]*`)
		if !declaration.Match(workflow) {
			return nil, fmt.Errorf("the workflow has no default for the parameter %s", name)
		}
		workflow = declaration.ReplaceAll(workflow, []byte("${1}"+strconv.Quote(value)))
	}
	return workflow, nil
}

// pushedRun waits until the last push has been processed, and returns the run that it started.
func (d *demo) pushedRun(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		out, err := d.ask(ctx, "repo", "deliveries", "-o", "json")
		res := &pb.ListDeliveriesResponse{}
		if err == nil {
			err = protojson.Unmarshal(out, res)
		}
		if err != nil {
			return "", fmt.Errorf("the push started no run: %w", err)
		}
		if all := res.GetDeliveries(); len(all) >= d.pushes {
			if len(all[0].GetRuns()) != 1 {
				return "", fmt.Errorf("expected the push to start one run: %s", strings.Join(all[0].GetOutcome(), "; "))
			}
			return all[0].GetRuns()[0], d.slipway(ctx, "repo", "deliveries", "--limit", "1")
		}
		retry.Pause(ctx, 250*time.Millisecond)
	}
}
