package reuse

import (
	"path"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/internal/glob"
	"github.com/slipway-ci/slipway/shared/ci"
)

// File is an entry of a commit or of an uploaded work tree.
type File struct {
	Path string
	// Content differs whenever the type, the mode or the data does.
	Content   string
	Submodule bool
}

// selectFiles returns the files that decide what a step's workspace has: its sources, and the files that tell git how to check them out.
func selectFiles(all []File, step *ci.Step) (selected []File) {
	filter := glob.NewFilter(glob.Trees, step.Sources)
	dirs := map[string]bool{}
	var attributes []File
	for _, f := range all {
		switch {
		case filter.Match(f.Path), f.Submodule && step.Checkout.Submodules && mayReach(step.Sources, f.Path):
			selected = append(selected, f)
			for dir := path.Dir(f.Path); !dirs[dir]; dir = path.Dir(dir) {
				dirs[dir] = true
			}
		case path.Base(f.Path) == ".gitattributes":
			attributes = append(attributes, f)
		case f.Path == ".gitmodules" && step.Checkout.Submodules, f.Path == ".lfsconfig" && step.Checkout.LFS:
			selected = append(selected, f)
		}
	}
	for _, f := range attributes {
		if dirs[path.Dir(f.Path)] {
			selected = append(selected, f)
		}
	}
	return selected
}

// mayReach reports whether a pattern could select a file below a directory that the filter does not select as a whole.
func mayReach(sources ci.Filter, dir string) bool {
	return slices.ContainsFunc(sources, func(pattern string) bool {
		prefix := glob.LiteralPrefix(pattern)
		wildcard := prefix != pattern
		return strings.HasPrefix(prefix, dir+"/") || (wildcard && strings.HasPrefix(dir, prefix))
	})
}
