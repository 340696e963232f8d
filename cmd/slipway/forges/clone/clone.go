// Package clone relates the git work tree around the working directory to the repositories that a server knows.
package clone

import (
	"context"
	"net/url"
	"path/filepath"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/worktree"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Clone is a git work tree.
type Clone struct {
	Root   string `json:"root"`
	Dir    string `json:"directory"` // from Root to the working directory, with slashes; empty at the root
	Branch string `json:"branch"`    // empty if HEAD is detached
	Commit string `json:"commit"`    // empty before the first commit

	// Upstream is the name on its remote of the branch that Branch tracks, if any.
	Upstream string `json:"-"`
	// addresses are the remotes' URLs, which may hold passwords, and the clone's own paths.
	addresses []string
	workTrees []string
}

// Here describes the work tree around the working directory. It returns nil outside of one, and without git.
// Unlike worktree.Read it does not scan the files, so it is fast in a large repository.
func Here(ctx context.Context) *Clone {
	git := func(args ...string) string {
		out, _ := worktree.Git(ctx, ".", args...) // each failure means that there is no such thing
		return out
	}
	c := &Clone{Root: git("rev-parse", "--show-toplevel")}
	if c.Root == "" {
		return nil
	}
	c.Dir, c.Commit = strings.TrimSuffix(git("rev-parse", "--show-prefix"), "/"), git("rev-parse", "--verify", "--quiet", "HEAD")
	if c.Branch = strings.TrimPrefix(git("symbolic-ref", "--quiet", "HEAD"), "refs/heads/"); c.Branch != "" {
		c.Upstream = strings.TrimPrefix(git("config", "--get", "branch."+c.Branch+".merge"), "refs/heads/")
	}
	for line := range strings.Lines(git("worktree", "list", "--porcelain")) {
		if path, ok := strings.CutPrefix(strings.TrimSuffix(line, "\n"), "worktree "); ok {
			c.workTrees = append(c.workTrees, path)
		}
	}
	c.addresses = slices.Clone(c.workTrees)
	// `remote -v` applies url.BASE.insteadOf, and the configuration has the URL as the user knows it.
	for line := range strings.Lines(git("remote", "-v")) {
		if _, rest, ok := strings.Cut(line, "\t"); ok {
			address, _, _ := strings.Cut(strings.Replace(rest, " (push)", " (fetch)", 1), " (fetch)")
			c.addresses = append(c.addresses, strings.TrimSpace(address))
		}
	}
	for line := range strings.Lines(git("config", "--get-regexp", `^remote\..*\.url$`)) {
		_, address, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		c.addresses = append(c.addresses, address)
	}
	c.addresses = slices.Compact(append(c.addresses, c.Root))
	return c
}

// Commit returns the ID of a revision such as HEAD, HEAD~1 or a branch. It returns a commit ID or its prefix unchanged,
// so that needs no work tree.
func Commit(ctx context.Context, revision string) (string, error) {
	if strings.Trim(revision, "0123456789abcdefABCDEF") == "" {
		return revision, nil
	}
	id, err := worktree.Git(ctx, ".", "rev-parse", "--verify", "--quiet", "--end-of-options", revision+"^{commit}")
	if err != nil {
		return "", cli.Usagef("%q is not a commit ID, nor a revision of a git repository in this directory", revision)
	}
	return id, nil
}

// match is how sure it is that two addresses are one repository.
type match int

const (
	unrelated match = iota
	sameName        // an SSH remote has the owner and name; its host may be an alias in ~/.ssh/config, or a separate SSH host
	sameAddress
)

// Has reports whether a repository is this clone or one of its remotes.
func (c *Clone) Has(repository string) bool { return c.match(repository) != unrelated }

func (c *Clone) match(repository string) match {
	best := unrelated
	for _, address := range c.addresses {
		if repository != "" && address != "" {
			best = max(best, c.compare(address, repository))
		}
	}
	return best
}

func (c *Clone) compare(remote, repository string) match {
	a, errA := url.Parse(strings.ToLower(ci.CanonicalRepo(remote)))
	b, errB := url.Parse(strings.ToLower(ci.CanonicalRepo(repository)))
	switch {
	case errA != nil || errB != nil:
	case a.Host == "" && b.Host == "":
		if c.localPath(remote) == c.localPath(repository) {
			return sameAddress
		}
	case a.Host == "" || b.Host == "":
	case a.Path == b.Path && (a.Host == b.Host || a.Scheme != b.Scheme && a.Hostname() == b.Hostname()):
		return sameAddress
	case a.Scheme == "ssh" && strings.Count(a.Path, "/") > 1 && strings.HasSuffix(b.Path, a.Path):
		return sameName
	}
	return unrelated
}

func (c *Clone) localPath(address string) string {
	path := filepath.FromSlash(strings.TrimPrefix(address, "file://"))
	if !filepath.IsAbs(path) {
		path = filepath.Join(c.Root, path)
	}
	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		path = resolved
	}
	return strings.TrimSuffix(filepath.Clean(path), string(filepath.Separator)+".git")
}

// Links returns the links that concern the working directory. A fork matches its own link and that of
// its upstream remote. In a monorepo they are the nearest link above the directory and those below it, or all
// of the repository's if there is neither.
func (c *Clone) Links(all []*pb.Repo) []*pb.Repo {
	var ofClone, near []*pb.Repo
	best, nearest := sameName, ""
	for _, link := range all {
		best = max(best, c.match(link.GetUrl()))
	}
	for _, link := range all {
		if c.match(link.GetUrl()) == best {
			if ofClone = append(ofClone, link); contains(link.GetPath(), c.Dir) && len(link.GetPath()) > len(nearest) {
				nearest = link.GetPath()
			}
		}
	}
	for _, link := range ofClone {
		if link.GetPath() == nearest || contains(c.Dir, link.GetPath()) {
			near = append(near, link)
		}
	}
	if len(near) == 0 {
		return ofClone
	}
	return near
}

// contains reports whether a directory of the repository is parent or lies below it.
func contains(parent, dir string) bool {
	return parent == "" || strings.HasPrefix(dir+"/", parent+"/")
}
