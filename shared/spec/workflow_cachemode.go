package spec

import (
	"path"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/internal/base/lazyregexp"
)

var (
	// installedTree matches the name of a directory that holds one version of each package.
	installedTree = lazyregexp.New(`^(node_modules|bower_components|vendor|site-packages|dist-packages|__pypackages__|pypoetry|` +
		`\.(tox|nox|pixi|terraform)|\.?envs?|(.*[-_.])?(venv|virtualenv)s?([-_.0-9].*)?)$`)
	// downloadDirs hold no installed packages, even inside such a directory.
	downloadDirs = words(`cache .cache artifacts`)
)

// defaultCacheMode returns the mode of a cache that sets none. Steps that install into one tree
// concurrently would run with each other's packages. The innermost known directory name decides.
func defaultCacheMode(dir string) string {
	for _, name := range slices.Backward(strings.Split(path.Clean(dir), "/")) {
		if slices.Contains(downloadDirs, name) {
			break
		}
		if installedTree.MatchString(name) {
			return "exclusive"
		}
	}
	return "shared"
}
