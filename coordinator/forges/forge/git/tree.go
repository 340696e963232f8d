package git

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/check"
)

// Tree fetches the commit without its files into a temporary repository, unless the cache has it. It adds
// nothing to the cache, which is named after the credentials: those of a GitHub App change every hour.
func (c *client) Tree(ctx context.Context, repo, commit string) ([]forge.TreeEntry, error) {
	a, err := c.address(repo)
	err = errors.Join(err, check.Commits(commit))
	if err != nil {
		return nil, err
	}
	cache := c.cacheDir(a, repo, commit)
	_, err = os.Stat(cache)
	if err == nil {
		entries, err := c.listTree(ctx, cache, commit)
		if err == nil {
			return entries, nil
		}
	}
	dir, err := os.MkdirTemp(c.cfg.CacheDir, scratchPrefix)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", forge.ErrUnavailable, err)
	}
	defer os.RemoveAll(dir)
	err = c.fetch(ctx, a, repo, dir, commit, "--filter=blob:none", "--no-auto-gc")
	if err != nil {
		return nil, err
	}
	return c.listTree(ctx, dir, commit)
}

func (c *client) listTree(ctx context.Context, dir, commit string) (entries []forge.TreeEntry, _ error) {
	out, err := c.local(ctx, dir, "ls-tree", "-r", "-z", commit+"^{commit}")
	if err != nil {
		return nil, err
	}
	for line := range strings.SplitSeq(string(out), "\x00") {
		info, path, _ := strings.Cut(line, "\t")
		fields := strings.Fields(info)
		if len(fields) == 3 {
			entries = append(entries, forge.TreeEntry{Path: path, Mode: fields[0], Object: fields[2]})
		}
	}
	return entries, nil
}
