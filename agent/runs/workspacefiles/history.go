package workspacefiles

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
)

// The functions in this file decide the times of sources, and which files of an earlier run return. They have no side effects.

// whyClean returns the change of the checkout after which no file of an earlier run may return, or "".
func whyClean(earlier, now []source, index map[string]int, incremental incrementalPaths) string {
	for i := range earlier {
		old := &earlier[i]
		at, exists := index[old.Path]
		if !isDir(old.Mode) && (!exists || isDir(now[at].Mode)) {
			return fmt.Sprintf("%q has been deleted or renamed", old.Path)
		}
	}
	before := indexOf(earlier)
	for i := range now {
		s := &now[i]
		at, existed := before[s.Path]
		switch {
		case isDir(s.Mode) || (existed && s.equals(&earlier[at])):
		case isLink(s.Mode) || (existed && isLink(earlier[at].Mode)): // build tools see only the time of its target
			return fmt.Sprintf("the symbolic link %q has changed", s.Path)
		case path.Base(s.Path) == ignoreFile:
			return fmt.Sprintf("%q has changed", s.Path)
		case !incremental.has(s.Path):
			return fmt.Sprintf("%q is not in incremental_paths, and has changed", s.Path)
		}
	}
	return ""
}

// hasTimeAfter reports whether any source has a later time.
func hasTimeAfter(sources []source, limit int64) bool {
	return slices.ContainsFunc(sources, func(s source) bool { return max(s.First, s.Changed) > limit })
}

func countFiles(sources []source) (files int) {
	for i := range sources {
		if !isDir(sources[i].Mode) {
			files++
		}
	}
	return files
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
	maps.Copy(s.InheritedEdits, ancestor.Edits)
	s.EarlierRun = cmp.Or(s.EarlierRun, ancestor.EarlierRun)
	s.EarlierCache = cmp.Or(s.EarlierCache, ancestor.EarlierCache)
	if ancestor.Path != "" {
		s.Path = ancestor.Path
	}
	return nil
}

// returning selects the files of an earlier run that may return to a checkout.
type returning struct {
	sources  []source
	index    map[string]int
	ignored  map[string]bool
	inputs   map[string]bool
	withheld withheld
}

// newReturning takes the patterns of each artifact and report.
func newReturning(earlier *state, sources []source, index map[string]int, uploaded [][]string) returning {
	return returning{
		sources: sources, index: index, ignored: setOf(earlier.Ignored), inputs: setOf(earlier.Inputs),
		withheld: newWithheld(uploaded, earlier.Artifacts),
	}
}

// selects takes a path in a version. Inputs are restored again, and a tool must write its artifacts and reports again.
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
	return ignored && !r.withheld.has(name)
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
