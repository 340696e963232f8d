package worktree

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// repository is a work tree's repository, or that of a submodule.
type repository struct {
	// dir leads from the outermost work tree to this one. It is empty, or ends in a slash.
	dir string
	// git writes its objects to the scratch repository.
	git gitRunner
	// These are paths in the user's .git directory.
	index, objects, shallow, lfsObjects string
	sha256                              bool

	// tree is what `git add -A` would commit.
	tree string
}

func openRepository(ctx context.Context, root, dir string) (*repository, error) {
	r := &repository{dir: dir, git: usersGit(filepath.Join(root, dir), dir == "")}
	out, err := r.git.run(ctx, "", "rev-parse", "--git-path", "index", "--git-path", "objects", "--git-path", "shallow", "--git-common-dir", "--show-object-format")
	lines := strings.Split(out, "\n")
	if err == nil && len(lines) != 5 {
		err = fmt.Errorf("git describes the repository as %q", out)
	}
	if err != nil {
		return nil, err
	}
	r.index, r.objects, r.shallow = resolve(r.git.dir, lines[0]), resolve(r.git.dir, lines[1]), resolve(r.git.dir, lines[2])
	r.lfsObjects = filepath.Join(resolve(r.git.dir, lines[3]), "lfs", "objects")
	r.sha256 = lines[4] == "sha256"
	return r, nil
}

func resolve(from, name string) string {
	if filepath.IsAbs(name) {
		return name
	}
	return filepath.Join(from, name)
}

// stage sets tree. It runs the user's own git on a copy of the user's index, so filters, modes, index flags and a
// sparse checkout apply as they would to a commit.
func (r *repository) stage(ctx context.Context, s *scratch) error {
	index := s.newIndex()
	err := errors.Join(s.borrow(r.objects), copyIndex(r.index, index))
	if err != nil {
		return err
	}
	r.git = s.receiving(r.git).withIndex(index)
	_, err = r.git.run(ctx, "", "add", "--all", "--no-ignore-errors", "--no-warn-embedded-repo")
	exit, exited := errors.AsType[*exec.ExitError](err)
	skippedSome := exited && exit.ExitCode() == 1 // it has added all but the files outside of a sparse checkout
	if err != nil && !skippedSome {
		return err
	}
	r.tree, err = r.git.run(ctx, "", "write-tree", "--missing-ok")
	return err
}

// copyIndex keeps the index's time, because git reads the files again that are as new as the index.
func copyIndex(from, to string) error {
	info, err := os.Stat(from)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	data, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return errors.Join(os.WriteFile(to, data, 0o600), os.Chtimes(to, info.ModTime(), info.ModTime()))
}

// stageSubmodules stages the checked-out submodules of a staged repository, and theirs.
func (s *Snapshot) stageSubmodules(ctx context.Context, parent *repository) error {
	_, err := os.Lstat(filepath.Join(parent.git.dir, ".gitmodules"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	entries, err := s.diff(ctx, "", parent.tree)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.mode != modeSubmodule || !isRepository(filepath.Join(parent.git.dir, e.name)) {
			continue
		}
		sub, err := openRepository(ctx, s.root.git.dir, parent.dir+e.name+"/")
		if err == nil {
			err = sub.stage(ctx, s.scratch)
		}
		if err != nil {
			return fmt.Errorf("submodule %s: %w", parent.dir+e.name, err)
		}
		s.submodules = append(s.submodules, sub)
		// New files do not count: they are most often the results of a build.
		edited, err := sub.git.run(ctx, "", "diff-tree", "-r", "--name-only", "--no-renames", "--diff-filter=a", e.object, sub.tree)
		if edited != "" {
			s.EditedSubmodules = append(s.EditedSubmodules, parent.dir+e.name)
		}
		if err == nil {
			err = s.stageSubmodules(ctx, sub)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// inlineSubmodules returns a tree that has the files of the submodules in their place.
func (s *Snapshot) inlineSubmodules(ctx context.Context) (string, error) {
	git := s.scratch.agentsGit().withIndex(s.scratch.newIndex())
	commands := [][]string{{"read-tree", s.root.tree}}
	for _, sub := range s.submodules {
		commands = append(commands,
			[]string{"update-index", "--force-remove", "--", strings.TrimSuffix(sub.dir, "/")}, []string{"read-tree", "--prefix=" + sub.dir, sub.tree})
	}
	for _, args := range commands {
		_, err := git.run(ctx, "", args...)
		if err != nil {
			return "", err
		}
	}
	return git.run(ctx, "", "write-tree", "--missing-ok")
}
