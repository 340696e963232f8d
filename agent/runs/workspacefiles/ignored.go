package workspacefiles

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"time"
)

const (
	ignoreFile = ".gitignore"
	// gitTimeout ends a git that a step has left a pipe to read.
	gitTimeout = time.Minute
)

// ignored returns the outermost paths that git ignores, among some paths of the workspace and all below them. git gets
// an empty repository below scratch, because it must not read a configuration that a step has written.
func (s *scanner) ignored(ctx context.Context, repository, scratch string, names []string) (found []string, _ error) {
	empty := filepath.Join(scratch, "git")
	defer os.RemoveAll(empty)
	err := errors.Join(
		os.MkdirAll(filepath.Join(empty, "objects"), 0o700), os.MkdirAll(filepath.Join(empty, "refs"), 0o700),
		os.WriteFile(filepath.Join(empty, "HEAD"), []byte("ref: refs/heads/main\n"), 0o600),
	)
	if err != nil {
		return nil, err
	}
	for len(names) > 0 {
		ignored, err := s.checkIgnore(ctx, repository, empty, names)
		if err != nil {
			return nil, err
		}
		var below []string
		for _, name := range names {
			if ignored[name] {
				found = append(found, name)
				continue
			}
			children, _ := s.list(name) // a file has none
			for _, child := range children {
				below = append(below, path.Join(name, child))
			}
		}
		names = below
	}
	return found, nil
}

func (s *scanner) checkIgnore(ctx context.Context, repository, gitDir string, names []string) (map[string]bool, error) {
	var in, problems bytes.Buffer
	for _, name := range names {
		inner, err := filepath.Rel(repository, name)
		if err == nil && inner != "." && filepath.IsLocal(inner) {
			in.WriteString("./" + inner + "\x00") // a leading colon would be a pathspec's magic
		}
	}
	ctx, cancel := context.WithTimeout(ctx, gitTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "git", "-c", "core.excludesFile="+os.DevNull, "check-ignore", "--no-index", "--stdin", "-z")
	cmd.Dir = filepath.Join(s.dir, repository)
	cmd.Env = []string{"GIT_DIR=" + gitDir, "GIT_WORK_TREE=.", "GIT_CONFIG_NOSYSTEM=1", "GIT_FLUSH=0"}
	cmd.Stdin = &in
	cmd.Stderr = &problems
	out, err := cmd.Output()
	noneIgnored := cmd.ProcessState != nil && cmd.ProcessState.ExitCode() == 1
	if err != nil && !noneIgnored {
		return nil, fmt.Errorf("%w: %s", err, strings.TrimSpace(problems.String()))
	}
	ignored := map[string]bool{}
	for name := range strings.SplitSeq(string(out), "\x00") {
		if name != "" {
			ignored[path.Join(repository, name)] = true
		}
	}
	return ignored, nil
}
