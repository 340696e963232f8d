package workspacefiles

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/glob"
)

// The functions in this file decide the times of sources, and which files of an earlier run return. They have no side effects.

// whyClean returns the change of the sources after which no file of an earlier run may return, or "".
func whyClean(earlier, now []source, index map[string]int) string {
	unchanged := map[string]bool{}
	for i := range earlier {
		old := &earlier[i]
		at, exists := index[old.Path]
		if !isDir(old.Mode) && (!exists || isDir(now[at].Mode)) {
			return fmt.Sprintf("%q has been deleted or renamed", old.Path)
		}
		if path.Base(old.Path) == ignoreFile {
			unchanged[old.Path] = exists && old.equals(&now[at])
		}
	}
	for i := range now {
		if path.Base(now[i].Path) == ignoreFile && !unchanged[now[i].Path] {
			return fmt.Sprintf("%q has changed", now[i].Path)
		}
	}
	return ""
}

// followEarlier gives the unchanged sources their times of an earlier run, and marks the others as changed in this one.
// It returns the number of files whose contents differ. All of now must still have the time of this run.
func followEarlier(earlier, now []source) (changed int) {
	index := indexOf(earlier)
	for i := range now {
		s := &now[i]
		at, existed := index[s.Path]
		same := existed && s.equals(&earlier[at])
		if same && !earlier[at].Dirty {
			s.First = earlier[at].First
			s.Changed = earlier[at].Changed
		} else {
			s.Changed = s.First
		}
		if !same && !isDir(s.Mode) {
			changed++
		}
	}
	return changed
}

// followAncestor adds what an ancestor knows about the times of the sources. An output is valid for any time that is
// not before the last change that its own series of runs has seen, so the latest change wins. Without one, the oldest time does.
func (s *state) followAncestor(ancestor *state) error {
	for i := range max(len(s.Sources), len(ancestor.Sources)) {
		if i >= len(s.Sources) || i >= len(ancestor.Sources) || !s.Sources[i].equals(&ancestor.Sources[i]) {
			return ErrOtherCheckout
		}
		own := &s.Sources[i]
		own.First = min(own.First, ancestor.Sources[i].First)
		own.Changed = max(own.Changed, ancestor.Sources[i].Changed)
	}
	s.Floor = max(s.Floor, ancestor.Floor)
	s.Dated = slices.Compact(slices.Sorted(slices.Values(append(s.Dated, ancestor.Dated...))))
	maps.Copy(s.Conditions, ancestor.Conditions)
	if ancestor.Path != "" {
		s.Path = ancestor.Path
	}
	return nil
}

// returning selects the files of an earlier run that may return to a checkout.
type returning struct {
	sources []source
	index   map[string]int
	ignored map[string]bool
	inputs  map[string]bool
	reports []glob.Pattern
}

func newReturning(earlier *state, sources []source, index map[string]int, reports []string) returning {
	r := returning{sources: sources, index: index, ignored: setOf(earlier.Ignored), inputs: setOf(earlier.Inputs)}
	for _, pattern := range reports {
		if !strings.HasPrefix(pattern, "!") {
			r.reports = append(r.reports, glob.Compile(path.Clean(pattern)))
		}
	}
	return r
}

// selects takes a path in a version. Inputs are restored again, and a tool must write its reports again.
func (r returning) selects(stored string) (ignored bool) {
	name, isFile := strings.CutPrefix(stored, filesDir+"/")
	if !isFile || r.inputs[name] {
		return false
	}
	for up := name; up != "."; up = path.Dir(up) {
		at, isSource := r.index[up]
		if isSource && (up == name || !isDir(r.sources[at].Mode)) {
			return false
		}
		ignored = ignored || r.ignored[up]
	}
	return ignored && !slices.ContainsFunc(r.reports, func(p glob.Pattern) bool { return p.MatchTree(name) })
}

func setOf(names []string) map[string]bool {
	set := make(map[string]bool, len(names))
	for _, name := range names {
		set[name] = true
	}
	return set
}

// firstDifference returns the name of a condition that differs, or "".
func firstDifference(earlier, now map[string]string) string {
	names := slices.AppendSeq(slices.Collect(maps.Keys(earlier)), maps.Keys(now))
	slices.Sort(names)
	for _, name := range names {
		if earlier[name] != now[name] {
			return name
		}
	}
	return ""
}
