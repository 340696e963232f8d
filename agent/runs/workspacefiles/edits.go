package workspacefiles

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/agent/runs/scratchgit"
)

// Steps can change tracked files too, as `git merge` does. Such a change keeps a build incremental on the same terms as a commit's.

// edit is the difference between a tracked file and the checkout. The zero value is none.
type edit struct {
	Sum                  string
	Deleted, Added, Link bool
}

// editedFile returns a path whose edit differs from the earlier run's in a way that a build tool may miss, or "".
func editedFile(earlier, now map[string]edit, incremental incrementalPaths) string {
	names := slices.AppendSeq(slices.Collect(maps.Keys(earlier)), maps.Keys(now))
	slices.Sort(names)
	for _, name := range names {
		before := earlier[name]
		after := now[name]
		gone := after.Deleted || (before.Added && after == edit{})
		isSource := !before.Link && !after.Link && incremental.has(name)
		if before != after && (gone || !isSource) {
			return name
		}
	}
	return ""
}

// edits returns those of the checkout's files, once visit has compared them.
func (c *comparer) edits() (map[string]edit, error) {
	edits := map[string]edit{}
	for i := range c.state.Sources {
		s := &c.state.Sources[i]
		if isDir(s.Mode) || !s.Dirty {
			continue
		}
		if !c.found[i] {
			edits[s.Path] = edit{Deleted: true}
			continue
		}
		sum, err := c.sum(s.Path, s.Mode)
		if err != nil {
			return nil, err
		}
		if sum != s.Sum {
			edits[s.Path] = edit{Sum: fmt.Sprint(sum), Link: isLink(s.Mode)}
		}
	}
	return edits, nil
}

// addStaged adds the files that steps have added to git's index. It adds none if git cannot read the index.
func (m mover) addStaged(ctx context.Context, s *state, index map[string]int) {
	change, changed := s.Repository.Changes[indexFile]
	if !changed || !change.hasFile() {
		return
	}
	dir, err := m.workspace.OpenRoot(s.Repository.Dir)
	if err != nil {
		return
	}
	defer dir.Close()
	var list bytes.Buffer
	_ = scratchgit.ListIndex(ctx, dir, m.stored.Name(), &list)
	for entry := range strings.SplitSeq(list.String(), "\x00") {
		staged, name, found := strings.Cut(entry, "\t")
		name = path.Join(path.Dir(s.Repository.Dir), name)
		_, inCheckout := index[name]
		if found && !inCheckout {
			s.Edits[name] = edit{Sum: staged, Added: true, Link: strings.Contains(staged, " 120000 ")}
		}
	}
}
