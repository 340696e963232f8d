package testsplit

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"
)

// test is an entry of the list.
type test struct {
	name string // as the caller wrote it
	key  string // the same in every shard
}

// readList returns the tests of --list and --glob, or else of the arguments, or else of standard input.
func (c *Command) readList(ctx context.Context) ([]test, error) {
	workspace := c.Getenv("SLIPWAY_WORKSPACE")
	generates := len(c.Lists)+len(c.Globs) > 0
	var names []string
	var err error
	switch {
	case generates && len(c.Tests) > 0:
		return nil, errors.New("--list and --glob cannot be combined with tests as arguments; put the command or pattern in quotes")
	case len(c.Tests) > 0:
		return listOf(c.Tests, "argument", workspace)
	case generates:
		names, err = c.generate(ctx)
	default:
		names, err = readLines(c.Stdin)
	}
	if err != nil {
		return nil, err
	}
	return listOf(names, "line", workspace)
}

// generate joins the output of each --list and the matches of each --glob.
func (c *Command) generate(ctx context.Context) (names []string, _ error) {
	for _, command := range c.Lists {
		lines, err := runListing(ctx, listingShells, command, c.Stderr)
		if err != nil {
			return nil, err
		}
		names = append(names, lines...)
	}
	for _, pattern := range c.Globs {
		files, err := findFiles(pattern)
		if err != nil {
			return nil, fmt.Errorf("cannot list --glob %q: %w", pattern, err)
		}
		if len(files) == 0 && !c.AllowEmpty {
			return nil, fmt.Errorf("--glob %q matches no file; correct it, or pass --allow-empty if that is expected", pattern)
		}
		names = append(names, files...)
	}
	return names, nil
}

func readLines(r io.Reader) ([]string, error) {
	text, err := io.ReadAll(io.LimitReader(r, MaxBytes+1))
	if err != nil {
		return nil, fmt.Errorf("cannot read the list of tests: %w", err)
	}
	if len(text) > MaxBytes {
		return nil, errTooLong
	}
	return strings.Split(strings.TrimPrefix(string(text), "\ufeff"), "\n"), nil
}

// listOf returns the tests in their order and without duplicates. An error calls a name by unit and number.
func listOf(names []string, unit, workspace string) ([]test, error) {
	var list []test
	seen := map[string]bool{}
	for i, name := range names {
		name = strings.TrimRight(name, "\r")
		if strings.ContainsAny(name, "\x00\n") {
			return nil, fmt.Errorf("%s %d contains a NUL or a line break; give one test on each line or in each argument", unit, i+1)
		}
		if !utf8.ValidString(name) {
			return nil, fmt.Errorf("%s %d is not UTF-8", unit, i+1)
		}
		key := keyOf(name, workspace)
		if strings.TrimSpace(name) == "" || seen[key] {
			continue
		}
		seen[key] = true
		list = append(list, test{name, key})
	}
	if len(list) > MaxTests {
		return nil, errTooLong
	}
	return list, nil
}

var errTooLong = fmt.Errorf("the list exceeds %d tests or %d MiB; list files or classes instead of single tests", MaxTests, MaxBytes>>20)

// keyOf makes a path relative to the workspace, because each shard has its own.
func keyOf(name, workspace string) string {
	if workspace != "" {
		name = strings.TrimPrefix(name, workspace+"/")
	}
	return strings.TrimPrefix(name, "./")
}

func requestOf(list []test) Request {
	keys := make([]string, len(list))
	for i, t := range list {
		keys[i] = t.key
	}
	slices.Sort(keys)
	return Request{Tests: keys}
}
