package worktree

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// history is the part of the user's repository that an archive has.
type history struct {
	// Commit has the archive's files.
	Commit string
	// Refs maps the names of refs to objects.
	Refs map[string]string
	// Shallow has the commits whose parents are missing.
	Shallow []string
}

// tips returns the objects from which all others are reachable.
func (h history) tips() []string {
	return slices.Compact(slices.Sorted(slices.Values(append(slices.Collect(maps.Values(h.Refs)), h.Commit))))
}

// publicRefs lists the tags and the origin's branches.
func (s *Snapshot) publicRefs(ctx context.Context, filter ...string) (map[string]string, error) {
	args := slices.Concat([]string{"for-each-ref", "--format=%(objectname) %(refname)"}, filter, []string{"refs/tags", "refs/remotes/origin"})
	out, err := s.root.git.run(ctx, "", args...)
	refs := map[string]string{}
	for line := range strings.Lines(out) {
		object, name, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		refs[name] = object
	}
	return refs, err
}

// ownShallow returns the commits at which the user's clone ends.
func (s *Snapshot) ownShallow() ([]string, error) {
	text, err := os.ReadFile(s.root.shallow)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return strings.Fields(string(text)), err
}

// whyTruncated says why the history cannot be uploaded in full, or returns "".
func (s *Snapshot) whyTruncated(ctx context.Context) string {
	if s.head.SHA == "" {
		return ""
	}
	_, err := s.root.git.run(ctx, "", "config", "--get-regexp", `^(remote\..*\.promisor|extensions\.partialclone)$`)
	if err == nil {
		return "the git history is incomplete, as in a partial clone"
	}
	out, _ := s.root.git.run(ctx, "", "rev-list", "--disk-usage", "--objects", "--tags", "--remotes=origin", s.head.SHA, "--") // since git 2.31
	size, _ := strconv.ParseInt(out, 10, 64)
	if size > s.opt.MaxHistory {
		return fmt.Sprintf("the git history exceeds %d MiB", s.opt.MaxHistory>>20)
	}
	return ""
}

// baseHistory returns the history of an existing commit.
func (s *Snapshot) baseHistory(ctx context.Context, commit string) (h history, err error) {
	h.Commit = commit
	if s.Truncated != "" {
		h.Shallow = []string{commit}
		return h, nil
	}
	h.Shallow, err = s.ownShallow()
	if err == nil {
		h.Refs, err = s.publicRefs(ctx)
	}
	return h, err
}

// ownHistory returns the history of the snapshot, and the text of its file HEAD. base is that of the archive below, or empty.
func (s *Snapshot) ownHistory(ctx context.Context, base history) (h history, head string, err error) {
	h.Commit = s.Commit
	if s.Truncated == "" {
		h.Shallow, err = s.ownShallow()
		if err == nil {
			h.Refs, err = s.publicRefs(ctx)
		}
	} else {
		h.Shallow = slices.Clone(s.parents) // an agent reads only the first line
		for _, commit := range []string{base.Commit, s.MergeBase, s.pullBase()} {
			if commit != "" && !slices.Contains(h.Shallow, commit) {
				h.Shallow = append(h.Shallow, commit)
			}
		}
		h.Refs, err = s.publicRefs(ctx, "--points-at", s.parents[0])
	}
	if err != nil {
		return h, "", err
	}
	branch := s.head.Branch
	if s.opt.PullRequest {
		branch = ci.TryBranch
		h.Refs[ci.PullRef(0)], h.Refs["refs/pull/0/merge"] = s.Commit, s.Commit
	}
	if s.pullBase() != "" {
		h.Refs["refs/remotes/origin/"+s.opt.Base.Branch] = s.pullBase()
	}
	if branch == "" {
		return h, s.Commit, nil
	}
	h.Refs["refs/heads/"+branch] = s.Commit
	return h, "ref: refs/heads/" + branch, nil
}

// pullBase returns the commit of the branch that the snapshot's pull request is for, or "".
func (s *Snapshot) pullBase() string {
	if !s.opt.PullRequest {
		return ""
	}
	return s.opt.Base.Commit
}

// packObjects writes the objects of a history that base lacks to a new directory.
func (s *Snapshot) packObjects(ctx context.Context, h, base history) (dir string, _ error) {
	dir, err := os.MkdirTemp(s.scratch.dir, "pack-")
	if err != nil {
		return "", err
	}
	revisions := h.tips()
	if s.Truncated != "" {
		for _, commit := range h.Shallow {
			revisions = append(revisions, "--shallow "+commit, commit)
		}
		slices.Sort(revisions) // the limits come first
	}
	if base.Commit != "" {
		revisions = append(revisions, "^"+base.Commit+"^{tree}")
		for _, tip := range base.tips() {
			revisions = append(revisions, "^"+tip)
		}
	}
	// One thread makes the pack reproducible, so an unchanged tree is uploaded once.
	git := s.root.git
	git.options = append(slices.Clip(git.options), "-c", "pack.packSizeLimit=0", "-c", "core.fsync=none")
	_, err = git.run(ctx, strings.Join(revisions, "\n")+"\n", "pack-objects", "--revs", "--quiet", "--non-empty", "--delta-base-offset", "--threads=1", dir+"/pack")
	return dir, err
}

// gitFiles returns the text of the files in .git that describe a history.
func (s *Snapshot) gitFiles(ctx context.Context, h history, head string) map[string]string {
	var refs strings.Builder
	for _, name := range slices.Sorted(maps.Keys(h.Refs)) {
		fmt.Fprintln(&refs, h.Refs[name], name)
	}
	files := map[string]string{"HEAD": head + "\n", "config": s.scratch.config, "packed-refs": refs.String()}
	origin := s.head.Origin(ctx)
	if origin != "" {
		files["config"] += "[remote \"origin\"]\n\turl = \"" + quoteConfig.Replace(origin) + "\"\n\tfetch = +refs/heads/*:refs/remotes/origin/*\n"
	}
	if len(h.Shallow) > 0 {
		files["shallow"] = strings.Join(h.Shallow, "\n") + "\n"
	}
	return files
}

var quoteConfig = strings.NewReplacer(`\`, `\\`, `"`, `\"`)
