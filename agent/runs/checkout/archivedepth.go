package checkout

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

// limitHistory replaces the .git directory of an unpacked work tree with a clone of the step's depth. Git runs
// only in new repositories below kept, because an uploaded configuration could run commands on the host.
func (m *Manager) limitHistory(ctx context.Context, req Request, tree *os.Root, kept string, logLine func(string)) error {
	if req.Checkout.Depth == 0 || !hexID(req.Source.SHA) || endsAt(tree, req.Source.SHA) {
		return nil
	}
	packs, err := fs.Glob(tree.FS(), ".git/objects/pack/*.pack")
	if err != nil || len(packs) == 0 {
		return err
	}
	scratch, err := os.MkdirTemp(kept, "depth-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(scratch)
	full := filepath.Join(scratch, "full.git")
	err = m.git(ctx, scratch, "init", "--quiet", "--bare", objectFormat(req.Source.SHA), full)
	if err == nil {
		err = m.importHistory(ctx, tree, packs, full)
	}
	if err == nil {
		err = m.cloneWithoutFiles(ctx, req, full, scratch)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil { // an upload also runs on a host without git
		logLine(fmt.Sprintf("warning: cannot apply the checkout's depth to the uploaded history: %v", err))
		return nil
	}
	err = tree.RemoveAll(".git")
	if err != nil {
		return err
	}
	return os.CopyFS(filepath.Join(tree.Name(), ".git"), os.DirFS(filepath.Join(scratch, ".git")))
}

// endsAt reports whether the uploaded history has no ancestors of a commit, as for a large repository.
func endsAt(tree *os.Root, sha string) bool {
	f, err := tree.Open(".git/shallow")
	if err != nil {
		return false
	}
	defer f.Close()
	first, err := io.ReadAll(io.LimitReader(f, int64(len(sha))))
	return err == nil && string(first) == sha
}

// importHistory gives a bare repository what a server would send: objects, refs and the history's limits.
func (m *Manager) importHistory(ctx context.Context, tree *os.Root, packs []string, repo string) error {
	for _, name := range packs {
		pack, err := tree.Open(name)
		if err != nil {
			return err
		}
		_, err = m.gitInput(ctx, repo, pack, "-c", "core.fsync=none", "index-pack", "--stdin")
		err = errors.Join(err, pack.Close())
		if err != nil {
			return err
		}
	}
	return errors.Join(copyGitFile(tree, "packed-refs", repo), copyGitFile(tree, "shallow", repo))
}

// copyGitFile copies a file of the tree's .git directory, if it exists.
func copyGitFile(tree *os.Root, name, repo string) error {
	in, err := tree.Open(".git/" + name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.Create(filepath.Join(repo, name))
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Close())
}

// cloneWithoutFiles creates the .git directory of a shallow clone in target.
func (m *Manager) cloneWithoutFiles(ctx context.Context, req Request, repo, target string) error {
	err := m.git(ctx, target, "init", "--quiet", "--template=", objectFormat(req.Source.SHA), ".")
	if err != nil {
		return err
	}
	branch := req.Source.Branch
	pushed := m.git(ctx, repo, "show-ref", "--verify", "--quiet", "refs/remotes/origin/"+branch) == nil
	err = m.copyCommits(ctx, req, repo, target, pushed)
	commands := [][]string{{"update-ref", "--no-deref", "HEAD", req.Source.SHA}}
	if branch != "" {
		commands = [][]string{{"symbolic-ref", "HEAD", "refs/heads/" + branch}, {"update-ref", "HEAD", req.Source.SHA}}
	}
	for _, args := range append(commands, []string{"read-tree", "HEAD"}) {
		if err == nil {
			err = m.git(ctx, target, args...)
		}
	}
	return err
}
