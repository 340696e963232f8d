package workspacefiles

import (
	"bytes"
	"context"
	"errors"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/agent/runs/scratchgit"
)

const ignoreFile = ".gitignore"

// ignored returns the outermost paths that git ignores, among some paths of the workspace and all below them.
// A repository that a step has created in a source directory is not among them.
func (s *scanner) ignored(ctx context.Context, repository, scratch string, names []string) (found []string, _ error) {
	git, err := scratchgit.New(scratch)
	if err != nil {
		return nil, err
	}
	defer git.Close()
	names = slices.DeleteFunc(names, func(name string) bool { return path.Base(name) == gitDir })
	for len(names) > 0 {
		ignored, err := s.checkIgnore(ctx, repository, git, names)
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

func (s *scanner) checkIgnore(ctx context.Context, repository string, git *scratchgit.Repository, names []string) (map[string]bool, error) {
	var in, out bytes.Buffer
	for _, name := range names {
		inner, err := filepath.Rel(repository, name)
		if err == nil && inner != "." && filepath.IsLocal(inner) {
			in.WriteString("./" + inner + "\x00") // a leading colon would be a pathspec's magic
		}
	}
	err := git.Run(ctx, filepath.Join(s.dir, repository), &in, &out, "check-ignore", "--no-index", "--stdin", "-z")
	exit, exited := errors.AsType[*exec.ExitError](err)
	noneIgnored := exited && exit.ExitCode() == 1
	if err != nil && !noneIgnored {
		return nil, err
	}
	ignored := map[string]bool{}
	for name := range strings.SplitSeq(out.String(), "\x00") {
		if name != "" {
			ignored[path.Join(repository, name)] = true
		}
	}
	return ignored, nil
}
