package git

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/check"
)

func (c *client) Log(ctx context.Context, repo, base, head string) (log forge.Log, _ error) {
	if base != "" {
		if err := check.Commits(base); err != nil {
			return log, err
		}
	}
	dir, err := c.withCommit(ctx, repo, head)
	if err != nil {
		return log, err
	}
	commits, selection := []string{head}, []string{"-1", head}
	if base != "" {
		switch _, err := c.withCommit(ctx, repo, base); {
		case errors.Is(err, forge.ErrNotFound):
			log.Incomplete = true
		case err != nil:
			return log, err
		default:
			commits, selection = []string{head, base}, []string{"-" + strconv.Itoa(forge.MaxLog+1), head, "^" + base}
		}
	}
	// Another fetch could cut the history again, so the lock is held until it has been read.
	lock, _ := cacheLocks.LoadOrStore(dir, make(chan struct{}, 1))
	select {
	case lock.(chan struct{}) <- struct{}{}:
		defer func() { <-lock.(chan struct{}) }()
	case <-ctx.Done():
		return log, fmt.Errorf("%w: %w", forge.ErrUnavailable, ctx.Err())
	}
	if err := c.deepen(ctx, repo, dir, commits); err != nil {
		return log, err
	}
	out, err := c.local(ctx, dir, slices.Concat([]string{"log", "-z", "--date-order", "--format=%H%x00%P%x00%ct%x00%an%x00%ae%x00%B"}, selection, []string{"--"})...)
	if err != nil {
		return log, err
	}
	for f := strings.Split(string(out), "\x00"); len(f) >= 6; f = f[6:] {
		if len(log.Commits) == forge.MaxLog {
			log.Incomplete = true
			break
		}
		seconds, _ := strconv.ParseInt(f[2], 10, 64) // git leaves a malformed date empty
		commit := forge.Commit{SHA: f[0], Time: time.Unix(seconds, 0), Author: f[3], Message: strings.TrimSpace(f[5])}
		log.Commits = append(log.Commits, forge.LogCommit{Commit: commit, Parents: strings.Fields(f[1]), Email: f[4]})
	}
	return log, nil
}

// deepen fetches enough history for a Log of the commits. The caller holds the cache's lock.
func (c *client) deepen(ctx context.Context, repo, dir string, commits []string) error {
	if shallow, err := c.local(ctx, dir, "rev-parse", "--is-shallow-repository"); err != nil || string(shallow) == "false\n" {
		return err
	}
	a, err := c.address(repo)
	if err != nil {
		return err
	}
	depth := forge.MaxLog + 2
	if len(commits) == 1 {
		depth = 2 // a commit at the boundary shows no parents
	}
	args := []string{
		"-c", "fetch.unpackLimit=1", "-c", "gc.autoDetach=false", "-c", "maintenance.autoDetach=false",
		"fetch", "--quiet", "--no-tags", "--no-recurse-submodules", "--depth=" + strconv.Itoa(depth), "--", repo,
	}
	for i, commit := range commits {
		args = append(args, fmt.Sprintf("+%s:refs/history/%d", commit, i))
	}
	_, err = c.remote(ctx, a, dir, args...)
	return err
}

func (c *client) AllFiles(ctx context.Context, repo, commit string) (forge.Changes, error) {
	dir, err := c.withCommit(ctx, repo, commit)
	if err != nil {
		return forge.Changes{}, err
	}
	out, err := c.local(ctx, dir, "ls-tree", "-r", "-z", "--name-only", commit, "--")
	if errors.Is(err, forge.ErrTooLarge) {
		return forge.Changes{Incomplete: true}, nil
	}
	paths := strings.FieldsFunc(string(out), func(r rune) bool { return r == 0 })
	slices.Sort(paths)
	return forge.Changes{Paths: paths}, err
}
