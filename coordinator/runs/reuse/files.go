package reuse

import (
	"path"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/sources"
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
	inputs := sources.InputsOf(step.Sources, step.Checkout)
	dirs := map[string]bool{}
	var attributes []File
	for _, f := range all {
		switch {
		case inputs.Selects(f.Path), f.Submodule && inputs.Reaches(f.Path):
			selected = append(selected, f)
			for dir := path.Dir(f.Path); !dirs[dir]; dir = path.Dir(dir) {
				dirs[dir] = true
			}
		case path.Base(f.Path) == ".gitattributes":
			attributes = append(attributes, f)
		case inputs.Configures(f.Path):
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
