package spec

import (
	"path"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
)

// These lists do not grow, because a new name would change existing workflows. docs/reference/workflow.md prints them.
var (
	// installedTree matches the name of a directory that holds one version of each package.
	installedTree = lazyregexp.New(`^(node_modules|bower_components|vendor|site-packages|dist-packages|__pypackages__|pypoetry|` +
		`\.(tox|nox|pixi|terraform)|\.?envs?|(.*[-_.])?(venv|virtualenv)s?([-_.0-9].*)?)$`)
	// buildDir matches the name of a directory that holds the results of one build.
	buildDir = lazyregexp.New(`^([._]?build|builddir|(cmake-)?build[-_](debug|release)|target|dist|dist-newstyle|out|\.?output|obj|` +
		`DerivedData|zig-out|\.(next|nuxt|svelte-kit|stack-work))$`)
	// downloadDirs hold no installed packages, even inside such a directory.
	downloadDirs = words(`cache .cache artifacts`)
)

// defaultCacheMode returns the mode of a cache that sets none. Steps that install or build into one tree
// concurrently would run with each other's files. The innermost known directory name decides.
func defaultCacheMode(dir string) string {
	names := strings.Split(path.Clean(dir), "/")
	for i, name := range slices.Backward(names) {
		if slices.Contains(downloadDirs, name) {
			break
		}
		mayBeHome := path.IsAbs(dir) && i < len(names)-1 // as in /home/build/.m2
		holdsBuild := !mayBeHome && buildDir.MatchString(name)
		if holdsBuild || installedTree.MatchString(name) {
			return ci.CacheSnapshot
		}
	}
	return ci.CacheShared
}
