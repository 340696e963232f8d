package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"
)

// recentWork is how far back from the last commit the changes reach on the main branch, where no merge base marks their start.
const recentWork = 4 * time.Hour

// changes are the paths that differ from a base commit. A renamed file has both of its names.
type changes struct {
	// base is empty if the history does not show one.
	base        string
	committed   []string
	uncommitted []string
	// number is derived from the commit's hash, and chooses its shard.
	number int
}

func (c changes) String() string {
	base := fmt.Sprintf("%d files changed since %.8s", len(c.committed), c.base)
	if c.base == "" {
		base = "the history has no base commit (SINCE=COMMIT names one)"
	}
	names := changedFeatures(slices.Concat(c.committed, c.uncommitted))
	return fmt.Sprintf("%s, and %d files are not committed; changed features: %v", base, len(c.uncommitted), names)
}

func git(ctx context.Context, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, "git", args...).Output()
	exit, isExit := errors.AsType[*exec.ExitError](err)
	if isExit {
		return "", fmt.Errorf("git %s: %w: %s", args[0], err, strings.TrimSpace(string(exit.Stderr)))
	}
	return strings.TrimSuffix(string(out), "\n"), err
}

func gitPaths(ctx context.Context, args ...string) ([]string, error) {
	out, err := git(ctx, args...)
	return strings.FieldsFunc(out, func(r rune) bool { return r == 0 }), err
}

// findChanges compares the work tree with the commit since, or else with the start of the current work.
func findChanges(ctx context.Context, since string) (changes, error) {
	var c changes
	head, err := git(ctx, "rev-parse", "--verify", "HEAD")
	if err != nil {
		return c, fmt.Errorf("finding the changes needs a git clone: %w", err)
	}
	number, err := strconv.ParseInt(head[:6], 16, 32)
	if err != nil {
		return c, err
	}
	c.number = int(number)
	c.base, err = findBase(ctx, head, since)
	if err != nil {
		return c, err
	}
	modified, err := gitPaths(ctx, "diff", "--name-only", "--no-renames", "-z", head, "--")
	if err != nil {
		return c, err
	}
	untracked, err := gitPaths(ctx, "ls-files", "--others", "--exclude-standard", "-z")
	if err != nil {
		return c, err
	}
	c.uncommitted = append(modified, untracked...)
	if c.base != "" {
		c.committed, err = gitPaths(ctx, "diff", "--name-only", "--no-renames", "-z", c.base, head, "--")
	}
	return c, err
}

func findBase(ctx context.Context, head, since string) (string, error) {
	if since != "" {
		base, err := git(ctx, "merge-base", "--end-of-options", since, head)
		if err != nil {
			return "", fmt.Errorf("cannot compare with %q, which must be a commit in this clone's history: %w", since, err)
		}
		return base, nil
	}
	// Of the two, the one that is further ahead excludes more of other people's commits.
	for _, trunks := range [][]string{{"origin/main", "main"}, {"origin/main"}, {"main"}} {
		base, err := git(ctx, append([]string{"merge-base", head}, trunks...)...)
		if err == nil && base != head {
			return base, nil
		}
	}
	text, err := git(ctx, "show", "--no-patch", "--format=%ct", head)
	if err != nil {
		return "", err
	}
	committed, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return "", err
	}
	start := time.Unix(committed, 0).Add(-recentWork)
	return git(ctx, "rev-list", "--max-count=1", "--first-parent", "--before="+start.UTC().Format(time.RFC3339), head)
}
