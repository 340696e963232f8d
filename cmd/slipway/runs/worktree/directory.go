package worktree

import (
	"context"
	"errors"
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
