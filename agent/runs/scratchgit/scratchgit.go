// Package scratchgit runs git on files that users have written. Git gets an empty repository of its own, because a
// configuration that a step or an upload has supplied could run commands on the host.
package scratchgit

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// timeout ends a git that a step has left a pipe to read.
const timeout = 5 * time.Minute

// Repository is an empty, temporary repository.
type Repository struct{ dir string }

// New creates a repository below a directory. The caller must Close it.
func New(parent string) (*Repository, error) {
	dir, err := os.MkdirTemp(parent, "git-")
	if err != nil {
		return nil, err
	}
	r := &Repository{dir}
	err = errors.Join(os.Mkdir(r.path("objects"), 0o700), os.Mkdir(r.path("refs"), 0o700), r.write("HEAD", "ref: refs/heads/main\n"))
	if err != nil {
		r.Close()
		return nil, err
	}
	return r, nil
}

// Close deletes the repository.
func (r *Repository) Close() { _ = os.RemoveAll(r.dir) }

func (r *Repository) path(name string) string { return filepath.Join(r.dir, name) }

func (r *Repository) write(name, text string) error {
	return os.WriteFile(r.path(name), []byte(text), 0o600)
}

// Run runs git with a work tree. The error includes what git has printed, and wraps an exec.ExitError.
func (r *Repository) Run(ctx context.Context, tree string, in io.Reader, out io.Writer, args ...string) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var problems bytes.Buffer
	cmd := exec.CommandContext(ctx, "git", append([]string{"-c", "core.excludesFile=" + os.DevNull}, args...)...)
	cmd.Dir = tree
	cmd.Env = []string{"GIT_DIR=" + r.dir, "GIT_WORK_TREE=.", "GIT_CONFIG_NOSYSTEM=1", "GIT_FLUSH=0", "PATH=" + os.Getenv("PATH")}
	cmd.Stdin = in
	cmd.Stdout = out
	cmd.Stderr = &problems
	err := cmd.Run()
	if err != nil {
		return fmt.Errorf("%w: %s", err, strings.TrimSpace(problems.String()))
	}
	return nil
}
