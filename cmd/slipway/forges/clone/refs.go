package clone

import (
	"context"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/cmd/slipway/runs/worktree"
)

// RefsAt returns the refs of a repository that point at a commit, as far as the clone knows without asking a remote.
// It includes every local tag, because git does not record which tags were pushed.
func (c *Clone) RefsAt(ctx context.Context, repository, commit string) (refs []string) {
	git := func(args ...string) []string {
		out, _ := worktree.Git(ctx, c.Root, args...) // it fails for a commit that the clone lacks
		return strings.Fields(out)
	}
	add := func(local, remote string) {
		for _, ref := range git("for-each-ref", "--format=%(refname)", "--points-at="+commit, local) {
			name := strings.TrimPrefix(ref, local)
			if name != "HEAD" {
				refs = append(refs, remote+name)
			}
		}
	}
	add("refs/tags/", "refs/tags/")
	if slices.ContainsFunc(c.workTrees, func(path string) bool { return c.compare(path, repository) != unrelated }) {
		add("refs/heads/", "refs/heads/")
	}
	for _, remote := range git("remote") {
		configured, _ := worktree.Git(ctx, c.Root, "config", "--get", "remote."+remote+".url") // a remote may lack one
		rewritten, _ := worktree.Git(ctx, c.Root, "remote", "get-url", "--", remote)
		if max(c.compare(configured, repository), c.compare(rewritten, repository)) != unrelated && configured != "" {
			add("refs/remotes/"+remote+"/", "refs/heads/")
		}
	}
	slices.Sort(refs)
	return slices.Compact(refs)
}
