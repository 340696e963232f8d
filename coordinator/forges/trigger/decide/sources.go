package decide

import (
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/glob"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/forges/triggerfilter"
)

func (e Event) isSource(r *ci.Repo, file string) bool {
	if e.IsSource != nil {
		return e.IsSource(file)
	}
	return r.Dir == "" || strings.HasPrefix(file, r.Dir+"/")
}

// Unaffected says that an event changes no source of a linked directory, or returns "".
func Unaffected(r *ci.Repo, e Event) string {
	unknown := Kind(e.Head) == ci.OnTag || e.Changes.Incomplete
	if r.Dir == "" || unknown || slices.ContainsFunc(e.Changes.Paths, func(file string) bool { return e.isSource(r, file) }) {
		return ""
	}
	return "no file changed in " + r.Dir + " or its other sources"
}

// unchanged says that an event changes none of the files that a workflow is for, or returns "".
func unchanged(r *ci.Repo, e Event, f File) string {
	if f.Reads != nil {
		ofLink := e
		e.IsSource = func(file string) bool { return ofLink.isSource(r, file) || f.Reads(file) }
	}
	_, paths, _ := triggerfilter.Of(f.Workflow, Kind(e.Head))
	if len(paths) == 0 || e.Changes.Incomplete {
		return Unaffected(r, e)
	}
	// The sources are the default for what a filter includes.
	replacesSources := triggerfilter.Includes(paths) && !ignoresOnly(f.Workflow, paths)
	matches := triggerfilter.Matcher(f.Workflow, glob.Paths, paths, len(e.Changes.Paths))
	selected := func(file string) bool { return (replacesSources || e.isSource(r, file)) && matches(file) }
	if slices.ContainsFunc(e.Changes.Paths, selected) {
		return ""
	}
	return "no changed file matches the path filter"
}

// PushSelects reports whether a changed path passes the sources and the path filter of a workflow's push event.
func PushSelects(r *ci.Repo, w *ci.Workflow, isSource func(path string) bool, path string) bool {
	e := Event{Head: &ci.Head{Ref: branchPrefix + r.DefaultBranch}, Changes: Changes{Paths: []string{path}}, IsSource: isSource}
	return unchanged(r, e, File{Workflow: w}) == ""
}
