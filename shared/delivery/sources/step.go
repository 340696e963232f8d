package sources

import (
	"path"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/glob"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Inputs are the files of a repository that a step's `sources` give it. The workspace, the key of
// a reused result, and through Of the triggers, `slipway affected` and Depends-On all use it.
type Inputs struct {
	patterns ci.Filter
	filter   glob.Filter
	checkout ci.Checkout
}

// InputsOf returns the inputs of a step. An empty list selects every file, and one with only exclusions every other file.
func InputsOf(patterns ci.Filter, checkout ci.Checkout) Inputs {
	return Inputs{patterns: patterns, filter: glob.NewFilter(glob.Trees, patterns), checkout: checkout}
}

// Selects reports whether the workspace has a file.
func (in Inputs) Selects(file string) bool { return in.filter.Match(file) }

// ChangedBy reports whether a changed path may change a selected file.
func (in Inputs) ChangedBy(changed string) bool {
	// Git reports a directory only if it is a submodule or a symbolic link.
	return in.Selects(changed) || slices.ContainsFunc(in.patterns, func(pattern string) bool { return strings.HasPrefix(pattern, changed+"/") })
}

// Reaches reports whether the workspace could have a file of a submodule that is not selected as a whole.
func (in Inputs) Reaches(submodule string) bool {
	return in.checkout.Submodules && slices.ContainsFunc(in.patterns, func(pattern string) bool {
		prefix := glob.LiteralPrefix(pattern)
		wildcard := prefix != pattern
		return strings.HasPrefix(prefix, submodule+"/") || (wildcard && strings.HasPrefix(submodule, prefix))
	})
}

// Configures reports whether a file may tell git how to check out the selected ones.
func (in Inputs) Configures(file string) bool {
	switch {
	case file == ".gitmodules":
		return in.checkout.Submodules
	case file == ".lfsconfig":
		return !in.checkout.NoLFS
	case path.Base(file) != ".gitattributes":
		return false
	}
	dir := path.Dir(file)
	return slices.ContainsFunc(in.roots(), func(root string) bool { return within(root, dir) || within(dir, root) })
}

// roots returns the files and directories that hold all selected files.
func (in Inputs) roots() (roots []string) {
	for _, pattern := range in.patterns {
		if !strings.HasPrefix(pattern, "!") {
			roots = append(roots, path.Clean(Root(pattern)))
		}
	}
	if len(roots) == 0 {
		return []string{"."}
	}
	return roots
}

// within reports whether a path is dir or is below it.
func within(file, dir string) bool { return dir == "." || strings.HasPrefix(file+"/", dir+"/") }

// maxMatches bounds the glob matches for one list of changes. Steps beyond it count as changed.
const maxMatches = 1_000_000

// Unmatched returns the steps whose if_changed matches none of the changed paths.
func Unmatched(w *ci.Workflow, changed []string) (ids []string) {
	budget := maxMatches
	matched := map[string]bool{}
	for i := range w.Steps {
		s := &w.Steps[i]
		if len(s.IfChanged) == 0 {
			continue
		}
		key := strings.Join(s.IfChanged, "\x00")
		_, known := matched[key]
		if !known {
			if budget >= 0 { // compiling a byte of a pattern costs about as much as four matches
				budget -= len(s.IfChanged)*len(changed) + 4*glob.Size(s.IfChanged...)
			}
			matched[key] = budget < 0 || slices.ContainsFunc(changed, InputsOf(s.IfChanged, s.Checkout).ChangedBy)
		}
		if !matched[key] {
			ids = append(ids, s.ID)
		}
	}
	return ids
}
