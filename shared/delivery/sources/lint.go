package sources

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/glob"
)

// Mistakes describes what keeps a service's releases from following its sources. list returns
// all files of the repository, or none if they are unknown. It is called only if it is needed.
func Mistakes(p Project, s *Set, list func() []string) (mistakes []string) {
	if p.Service == nil {
		return nil
	}
	if path.Clean(p.Dir) == "." {
		if p.Service.OnlySources {
			return []string{"sources has no effect at the repository's root, because the service's directory is implied; use .dockerignore"}
		}
		return nil
	}
	for _, pattern := range p.Service.SourcePaths {
		files := list()
		matches := glob.NewFilter(glob.Trees, []string{pattern}).Match
		found := slices.ContainsFunc(files, func(file string) bool { return matches(file) || strings.HasPrefix(pattern, file+"/") })
		if len(files) > 0 && !found {
			mistakes = append(mistakes, fmt.Sprintf("sources: %s matches no file; paths start at the repository's root", pattern))
		}
	}
	for _, name := range p.Releasing() {
		including := p.releasedPaths(name)
		if len(including) == 0 {
			continue
		}
		matches := glob.NewFilter(glob.Paths, including).Match
		files := list()
		own := func(file string) bool { return strings.HasPrefix(file, p.Dir+"/") }
		narrows := slices.ContainsFunc(files, func(file string) bool { return own(file) && matches(file) })
		missed := slices.IndexFunc(files, func(file string) bool {
			// A filter that selects a part of the service's own directory is deliberate.
			return s.Has(file) && !matches(file) && (!narrows || !own(file))
		})
		if missed >= 0 {
			mistakes = append(mistakes, fmt.Sprintf("a change of %s is not released, because paths in %s replaces the service's sources; "+
				"remove paths, and list other directories under sources", files[missed], path.Base(name)))
		}
	}
	return mistakes
}
