package testsplit

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/runs/stepupload"
)

// Command is one call of `slipway step split`.
type Command struct {
	Tests      []string // the arguments
	Lists      []string // the values of --list
	Globs      []string // the values of --glob
	Output     string   // the value of --output
	Null       bool
	Regexp     bool
	GlobEscape bool
	AllowEmpty bool

	Stdin          io.Reader
	Stdout, Stderr io.Writer
	Getenv         func(string) string
}

// ParseArgs sets the flags and tests from a command line, for the init, which has no flag library.
func (c *Command) ParseArgs(args []string) error {
	for len(args) > 0 {
		arg := args[0]
		args = args[1:]
		switch {
		case arg == "--":
			c.Tests = append(c.Tests, args...)
			return nil
		case arg == "--allow-empty":
			c.AllowEmpty = true
		case arg == "--regexp":
			c.Regexp = true
		case arg == "--null" || arg == "-0":
			c.Null = true
		case arg == "--glob-escape":
			c.GlobEscape = true
		case arg == "--output" || arg == "-o" || arg == "--list" || arg == "--glob":
			if len(args) == 0 {
				return fmt.Errorf("flag needs an argument: %s", arg)
			}
			args = append([]string{arg + "=" + args[0]}, args[1:]...)
		case strings.HasPrefix(arg, "--list="):
			c.Lists = append(c.Lists, strings.TrimPrefix(arg, "--list="))
		case strings.HasPrefix(arg, "--glob="):
			c.Globs = append(c.Globs, strings.TrimPrefix(arg, "--glob="))
		case strings.HasPrefix(arg, "--output="):
			c.Output = strings.TrimPrefix(arg, "--output=")
		case strings.HasPrefix(arg, "-o"):
			c.Output = strings.TrimPrefix(arg[len("-o"):], "=")
		case strings.HasPrefix(arg, "-"):
			return fmt.Errorf("unknown flag: %s", arg)
		default:
			c.Tests = append(c.Tests, arg)
		}
	}
	return nil
}

// Fail makes the step fail for a mistake in the command line, as Run does for its own errors.
func (c *Command) Fail(cause error) error {
	_, err := c.markPending()
	return errors.Join(cause, err)
}

// markPending creates one of PendingFiles, and returns its path. That is empty outside a step.
func (c *Command) markPending() (string, error) {
	dir := c.Getenv("SLIPWAY_REPORT_DIR")
	if dir == "" {
		return "", nil
	}
	f, err := os.CreateTemp(dir, PendingFiles)
	if err != nil {
		return "", fmt.Errorf("cannot write to $SLIPWAY_REPORT_DIR: %w", err)
	}
	return f.Name(), f.Close()
}

// Run prints the shard's share of the tests. Unless it succeeds, the step fails.
func (c *Command) Run(ctx context.Context) error {
	pending, err := c.markPending()
	if err != nil {
		return err
	}
	err = c.split(ctx)
	if err != nil || pending == "" {
		return err
	}
	return os.Remove(pending)
}

func (c *Command) split(ctx context.Context) error {
	switch c.Output {
	case "", "table", "name", "json":
	default:
		return fmt.Errorf("this command has no output format %q; use name or json", c.Output)
	}
	if c.Regexp && c.GlobEscape {
		return errors.New("--regexp and --glob-escape exclude each other; pass the one that the runner takes")
	}
	list, err := c.readList(ctx)
	if err != nil {
		return err
	}
	if len(list) == 0 && !c.AllowEmpty {
		// A shell hides the failure of the generator before the pipe.
		return errors.New("the list of tests is empty; pass --allow-empty if that is expected")
	}
	req := requestOf(list)
	answer, err := c.answer(ctx, req)
	if err != nil {
		return err
	}
	p := planOf(list, req, answer)
	p.summarize(c.Stderr)
	if len(p.Tests) == 0 && !c.AllowEmpty {
		return fmt.Errorf("this shard has no test, because %d shards divide only %d; many runners would then run all tests. "+
			"Use fewer shards, or pass --allow-empty and skip the runner, as `xargs -r` does", answer.Count, len(list))
	}
	return c.print(p)
}

func (c *Command) answer(ctx context.Context, req Request) (Answer, error) {
	dir := c.Getenv("SLIPWAY_REPORT_DIR")
	if dir == "" {
		return Answer{Count: 1, Shards: make([]int, len(req.Tests)), Note: "this is not a step, so there is one shard"}, nil
	}
	tools := c.Getenv(stepupload.ToolsEnv)
	_, err := os.Stat(filepath.Join(tools, SupportFile))
	if tools == "" || err != nil {
		return Answer{}, errors.New("this step's agent cannot split tests: upgrade it")
	}
	a, err := c.ask(ctx, dir, req)
	if err != nil {
		return a, err
	}
	count := c.Getenv("SHARD_COUNT")
	if count != "" && count != strconv.Itoa(a.Count) {
		return a, fmt.Errorf("SHARD_COUNT is %s, but the step's shard count is %d; set the key shards instead of the variable", count, a.Count)
	}
	return a, nil
}
