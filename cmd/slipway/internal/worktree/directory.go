package worktree

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// Directory is a directory of source code, in a git work tree or outside of one.
type Directory struct {
	// Tree is the work tree. Outside of git, its root is the directory itself and it has no commit.
	*Tree
	// Path leads from the tree's root to the directory, with slashes. It is "." at the root.
	Path string
	// InGit is false outside of a work tree, and in a directory that its work tree ignores.
	InGit bool
}

// localOnly lists what is left out of a directory outside of git, which may have no .gitignore yet.
var localOnly = []string{".env", ".env.local", ".env.*.local", "node_modules/", ".venv/", "venv/", "__pycache__/"}

// Open describes the working directory.
func Open(ctx context.Context) (*Directory, error) {
	if _, err := exec.LookPath("git"); err != nil {
		return nil, errors.New("cannot find git, which decides the files that are ignored; install it")
	}
	tree, err := Read(ctx, ".", "")
	if err != nil {
		return nil, err
	}
	if tree != nil {
		prefix, err := Git(ctx, ".", "rev-parse", "--show-prefix")
		if err != nil {
			return nil, err
		}
		if prefix == "" {
			return &Directory{Tree: tree, Path: ".", InGit: true}, nil
		}
		if _, err := Git(ctx, tree.Root, "check-ignore", "--quiet", "--", "./"+strings.TrimSuffix(prefix, "/")); err != nil {
			return &Directory{Tree: tree, Path: strings.TrimSuffix(prefix, "/"), InGit: true}, nil
		}
	}
	root, err := filepath.Abs(".")
	return &Directory{Tree: &Tree{Root: root}, Path: "."}, err
}

// Files is Tree.Files, and honors .gitignore files outside of git too.
func (d *Directory) Files(ctx context.Context, submodules bool) ([]string, error) {
	if d.InGit {
		return d.Tree.Files(ctx, submodules)
	}
	repository, err := os.MkdirTemp("", "slipway-files-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(repository)
	if _, err := Git(ctx, repository, "init", "--quiet", "--bare", "--template=", repository); err != nil {
		return nil, err
	}
	args := []string{"--git-dir", repository, "--work-tree", d.Root, "ls-files", "--others", "--exclude-standard", "-z"}
	for _, pattern := range localOnly {
		args = append(args, "--exclude", pattern)
	}
	list, err := Git(ctx, d.Root, args...)
	if err != nil {
		return nil, fmt.Errorf("cannot list the files of %s: %w", d.Root, err)
	}
	return strings.FieldsFunc(list, func(r rune) bool { return r == 0 }), nil
}

// Below returns those of a tree's files that exist in one of its directories, relative to that directory.
func (t *Tree) Below(files []string, dir string) (below []string) {
	for _, file := range files {
		if name, ok := strings.CutPrefix(file, dir+"/"); ok || dir == "." {
			if _, err := os.Lstat(filepath.Join(t.Root, file)); err == nil { // git also lists deleted files
				below = append(below, name)
			}
		}
	}
	return below
}
