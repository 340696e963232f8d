package scratchgit

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"syscall"
	"time"
)

// maxBytes limits the size of an index or a configuration.
const maxBytes = 512 << 20

// ListIndex writes the staged entries of a .git directory to out, without their cached times.
// The temporary repository is below parent.
func ListIndex(ctx context.Context, gitDir *os.Root, parent string, out io.Writer) error {
	r, err := New(parent)
	if err != nil {
		return err
	}
	defer r.Close()
	err = r.copyIndex(gitDir, "")
	if err != nil {
		return err
	}
	return r.Run(ctx, r.dir, nil, out, "ls-files", "--stage", "-v", "-z")
}

// RefreshIndex records the current times of a work tree's unchanged files in its index. trustedConfig is git
// configuration that no user has written, such as the filter of Git LFS.
func RefreshIndex(ctx context.Context, tree, trustedConfig, parent string) error {
	gitDir, err := openGitDir(tree)
	if err != nil {
		return err
	}
	defer gitDir.Close()
	r, err := New(parent)
	if err != nil {
		return err
	}
	defer r.Close()
	// Git compares a symbolic link with its blob.
	err = errors.Join(r.copyIndex(gitDir, trustedConfig), r.borrowObjects(tree))
	if err == nil {
		err = r.Run(ctx, tree, nil, nil, "update-index", "-q", "--refresh")
	}
	if err != nil {
		return err
	}
	return r.copyIndexTo(gitDir)
}

// CreateIndex gives the repository of a work tree the index of a commit.
func CreateIndex(ctx context.Context, tree, commit string) error {
	gitDir, err := openGitDir(tree)
	if err != nil {
		return err
	}
	defer gitDir.Close()
	r, err := New("")
	if err != nil {
		return err
	}
	defer r.Close()
	err = errors.Join(r.borrowObjects(tree), r.write("config", formatConfig(gitDir)))
	if err == nil {
		err = r.Run(ctx, tree, nil, nil, "read-tree", "--end-of-options", commit)
	}
	if err != nil {
		return err
	}
	return r.copyIndexTo(gitDir)
}

func (r *Repository) borrowObjects(tree string) error {
	return errors.Join(os.Mkdir(r.path("objects/info"), 0o700), r.write("objects/info/alternates", filepath.Join(tree, ".git", "objects")+"\n"))
}

func (r *Repository) copyIndexTo(gitDir *os.Root) error {
	index, err := os.ReadFile(r.path("index"))
	if err != nil {
		return err
	}
	return gitDir.WriteFile("index", index, 0o644)
}

// formatConfig returns the configuration that selects the object format of a .git directory.
func formatConfig(gitDir *os.Root) string {
	theirs, _, _ := readFile(gitDir, "config") // git needs none
	if usesSHA256.Match(theirs) {
		return "[core]\n\trepositoryformatversion = 1\n[extensions]\n\tobjectformat = sha256\n"
	}
	return ""
}

func openGitDir(tree string) (*os.Root, error) {
	root, err := os.OpenRoot(tree)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	return root.OpenRoot(".git")
}

var usesSHA256 = regexp.MustCompile(`(?im)^\s*objectformat\s*=\s*sha256`)

// copyIndex gives the repository the index of a .git directory, and the configuration to read it.
func (r *Repository) copyIndex(gitDir *os.Root, config string) error {
	index, modified, err := readFile(gitDir, "index")
	if err != nil {
		return err
	}
	// Git compares the files as it does in a step.
	config += "[core]\n\ttrustctime = false\n" + formatConfig(gitDir)
	// Git reads the files again that are as new as the index.
	return errors.Join(r.write("index", string(index)), os.Chtimes(r.path("index"), modified, modified), r.write("config", config))
}

func readFile(dir *os.Root, name string) ([]byte, time.Time, error) {
	f, err := dir.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, time.Time{}, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, time.Time{}, err
	}
	if !info.Mode().IsRegular() || info.Size() > maxBytes {
		return nil, time.Time{}, fmt.Errorf(".git/%s is not a regular file of at most %d MiB", name, maxBytes>>20)
	}
	data, err := io.ReadAll(f)
	return data, info.ModTime(), err
}
