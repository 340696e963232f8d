// Package worktree reads a git work tree: its commit, its workflows and its files.
package worktree

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Tree is a work tree and what it says of itself.
type Tree struct {
	Root   string
	SHA    string
	Ref    string
	Branch string
	Tag    string

	project string // the nearest directory with a .slipway, at or above the one that was read; empty for the root
	remote  string // the one whose branch was named, if any
}

// Git runs git in dir and returns what it printed, without the last newline.
func Git(ctx context.Context, dir string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "git", args...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "LC_ALL=C")
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	if err := cmd.Run(); err != nil {
		if text := strings.TrimSpace(errs.String()); text != "" {
			err = fmt.Errorf("%s: %w", text, err)
		}
		return "", fmt.Errorf("git %s: %w", args[0], err)
	}
	return strings.TrimSuffix(out.String(), "\n"), nil
}

// Read describes the work tree around dir, or nil outside of one. rev
// chooses another commit than HEAD.
func Read(ctx context.Context, dir, rev string) (*Tree, error) {
	root, err := Git(ctx, dir, "rev-parse", "--show-toplevel")
	if errors.Is(err, exec.ErrNotFound) {
		return nil, errors.New("cannot find git: install it, or use --file with a workflow that needs no checkout")
	}
	if err != nil && strings.Contains(err.Error(), "dubious ownership") {
		return nil, cli.Usagef("cannot use the git work tree here, because another user owns it: %w", err)
	}
	if err != nil {
		return nil, nil
	}
	tree := &Tree{Root: root, project: nearestProject(ctx, dir, root)}
	if rev == "" {
		rev = "HEAD"
	}
	tree.SHA, err = Git(ctx, root, "rev-parse", "--verify", "--quiet", rev+"^{commit}")
	if err != nil && rev != "HEAD" { // a fetched branch without a local one, as git switch finds it
		for _, remote := range tree.remotes(ctx) {
			full := "refs/remotes/" + remote + "/" + rev
			if tree.SHA, err = Git(ctx, root, "rev-parse", "--verify", "--quiet", full+"^{commit}"); err == nil {
				rev = full
				break
			}
		}
	}
	if err != nil {
		if rev == "HEAD" {
			return tree, nil // no commit yet: only --local can work
		}
		return nil, cli.Usagef("cannot find the commit %q in %s: fetch it first, or check its name", rev, root)
	}
	tree.name(ctx, rev)
	return tree, nil
}

// IsDirty reports whether the work tree differs from its commit.
func (t *Tree) IsDirty(ctx context.Context) (bool, error) {
	if t.SHA == "" {
		return false, nil
	}
	status, err := Git(ctx, t.Root, "status", "--porcelain", "--untracked-files=normal")
	return status != "", err
}

// name finds branch, tag and ref of the commit.
func (t *Tree) name(ctx context.Context, rev string) {
	if full, err := Git(ctx, t.Root, "rev-parse", "--symbolic-full-name", rev); err == nil && strings.HasPrefix(full, "refs/") {
		t.Ref = full
	}
	if rest, ok := strings.CutPrefix(t.Ref, "refs/remotes/"); ok {
		for _, remote := range t.remotes(ctx) {
			if branch, ok := strings.CutPrefix(rest, remote+"/"); ok {
				t.Ref, t.remote = "refs/heads/"+branch, remote
				break
			}
		}
	}
	if branch, ok := strings.CutPrefix(t.Ref, "refs/heads/"); ok {
		t.Branch = branch
	}
	if tag, ok := strings.CutPrefix(t.Ref, "refs/tags/"); ok {
		t.Tag = tag
	} else if tag, err := Git(ctx, t.Root, "describe", "--tags", "--exact-match", t.SHA); err == nil {
		t.Tag = tag
	}
}

// remotes returns the names of the remotes, the preferred ones first.
func (t *Tree) remotes(ctx context.Context) []string {
	list, _ := Git(ctx, t.Root, "remote") // none, if git fails
	names := strings.Fields(list)
	for _, first := range []string{"origin", t.remote} {
		if i := slices.Index(names, first); i > 0 {
			names = slices.Insert(slices.Delete(names, i, i+1), 0, first)
		}
	}
	return names
}

// Remote says from where an agent can fetch the commit: origin where the
// commit has been pushed, else the work tree itself for a fleet on this host.
func (t *Tree) Remote(ctx context.Context, local bool) (string, error) {
	for _, name := range t.remotes(ctx) {
		// The output of git branch depends on the user's color and column settings.
		if pushed, err := Git(ctx, t.Root, "for-each-ref", "--count=1", "--contains", t.SHA, "refs/remotes/"+name+"/"); err != nil || pushed == "" {
			continue
		}
		if u, err := Git(ctx, t.Root, "remote", "get-url", name); err == nil {
			return absolute(t.Root, u), nil
		}
	}
	if local {
		return t.Root, nil
	}
	return "", cli.Usagef("cannot run %s: no remote of %s has it, and the fleet is on another host; push it, or use --local or --repo", t.SHA[:12], t.Root)
}

// Origin returns the URL of the tree's preferred remote without its login, or "" if that is not on a server.
func (t *Tree) Origin(ctx context.Context) string {
	remotes := t.remotes(ctx)
	if len(remotes) == 0 {
		return ""
	}
	url, _ := Git(ctx, t.Root, "remote", "get-url", remotes[0]) // empty if git fails
	url, _ = ci.SplitRepoLogin(url)
	if ci.CanonicalRepo(url) == "" {
		return ""
	}
	return url
}

// Dir returns the nearest directory with a .slipway, from the root. It is empty for the root.
func (t *Tree) Dir() string { return t.project }

// absolute makes a remote that is a relative path one that means the same elsewhere.
func absolute(root, remote string) string {
	if strings.Contains(remote, "://") || filepath.IsAbs(remote) {
		return remote
	}
	if _, err := os.Stat(filepath.Join(root, remote)); err == nil {
		return filepath.Join(root, remote)
	}
	return remote // host:path, as ssh has it
}

// WorkflowFile is a workflow's text and its name for messages.
type WorkflowFile struct {
	Name string
	Text []byte
}

// FindWorkflow picks the workflow of a tree: the named one, or the only one.
// With local the work tree is read, else the commit.
func (t *Tree) FindWorkflow(ctx context.Context, name string, local bool) (*WorkflowFile, error) {
	var paths, hits []string
	dirs, name := t.workflowDirs(name)
	for _, dir := range dirs { // the first with a match counts
		found, err := t.workflows(ctx, dir, local)
		if err != nil {
			return nil, err
		}
		for _, p := range found {
			base := strings.TrimSuffix(strings.TrimSuffix(filepath.Base(p), ".yaml"), ".yml")
			if name == "" || name == base || name == p || name == filepath.Base(p) {
				hits = append(hits, p)
			}
		}
		if paths = append(paths, found...); len(hits) > 0 {
			break
		}
	}
	if name == "" && len(hits) > 1 { // workflow.yaml is the one to run by default
		for _, p := range hits {
			if filepath.Base(p) == "workflow.yaml" {
				hits = []string{p}
				break
			}
		}
	}
	if len(hits) == 0 {
		err := t.suggestProjects(ctx, name, local)
		if err != nil {
			return nil, err
		}
	}
	switch {
	case len(paths) == 0:
		return nil, cli.Usagef("cannot find a workflow: %s has no .slipway/*.yaml%s; `slipway init` writes one", t.Root, commitNote(t, local))
	case len(hits) == 0:
		return nil, cli.Usagef("cannot find the workflow %q%s; there are %s", name, commitNote(t, local), strings.Join(paths, ", "))
	case len(hits) > 1:
		return nil, cli.Usagef("which workflow? Name one of %s", strings.Join(hits, ", "))
	}
	t.project = projectOf(hits[0])
	return t.read(ctx, hits[0], local)
}

func commitNote(t *Tree, local bool) string {
	if local || t.SHA == "" {
		return ""
	}
	return " in commit " + t.SHA[:12] + " (commit it, or use --local)"
}

func (t *Tree) workflows(ctx context.Context, dir string, local bool) ([]string, error) {
	var all, found []string
	if local || t.SHA == "" {
		files, err := os.ReadDir(filepath.Join(t.Root, dir))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("cannot search for workflows: %w", err)
		}
		for _, f := range files {
			all = append(all, dir+"/"+f.Name())
		}
	} else {
		list, err := Git(ctx, t.Root, "ls-tree", "-z", "--name-only", t.SHA, dir+"/")
		if err != nil {
			return nil, err
		}
		all = strings.Split(list, "\x00")
	}
	for _, p := range all {
		if (strings.HasSuffix(p, ".yaml") || strings.HasSuffix(p, ".yml")) && filepath.Base(p) != "service.yaml" {
			found = append(found, p)
		}
	}
	return found, nil
}

func (t *Tree) read(ctx context.Context, path string, local bool) (*WorkflowFile, error) {
	if local || t.SHA == "" {
		text, err := os.ReadFile(filepath.Join(t.Root, path))
		if err != nil {
			return nil, fmt.Errorf("cannot read the workflow: %w", err)
		}
		return &WorkflowFile{path, text}, nil
	}
	text, err := Git(ctx, t.Root, "show", t.SHA+":"+path)
	if err != nil {
		return nil, err
	}
	return &WorkflowFile{path, []byte(text + "\n")}, nil
}
