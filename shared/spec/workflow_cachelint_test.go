package spec

import (
	"fmt"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

func TestCacheModeIgnoresThePath(t *testing.T) {
	t.Parallel()
	for _, dir := range []string{"bin", "node_modules", "~/.npm", "/go/pkg/mod", ".cache"} {
		for keys, want := range map[string]string{"": ci.CacheSnapshot, ", mode: shared": ci.CacheShared, ", mode: exclusive": ci.CacheExclusive} {
			c := parse(t, oneStep("cache: {key: k, path: "+dir+keys+"}")).Steps[0].Caches[0]
			if c.Mode != want || c.Required != (want != ci.CacheShared) {
				t.Errorf("%s%s: got %+v, want the mode %s", dir, keys, c, want)
			}
		}
	}
}

func TestCacheProblems(t *testing.T) {
	t.Parallel()
	const deps = "cache: {key: o, path: [web/deps, ~/.npm, /cache]}, "
	for name, c := range map[string]struct{ keys, warning, refusal string }{
		"a matrix":               {keys: "matrix: [a, b], needs: []"},
		"another directory":      {keys: "cache: {path: bin, key: k}", warning: codeCacheKey},
		"a store in two places":  {keys: "cache: {path: bin, key: k, mode: shared}"},
		"separated directories":  {keys: "cache: {path: [bin, node_modules], key: k}"},
		"a system directory":     {keys: "cache: {path: /usr/local/, key: o}", warning: codeSystemCache},
		"below one":              {keys: "cache: {path: /usr/local/cargo/registry, key: o}"},
		"a variable":             {keys: "cache: {path: $GOPATH/pkg, key: o}", refusal: "cannot have variables"},
		"a wildcard":             {keys: "cache: {path: '*/deps', key: o}", refusal: "cannot have variables or wildcards"},
		"the home directory":     {keys: "cache: {path: $HOME/.npm, key: o}"},
		"around it":              {keys: deps + "artifacts: [.]", refusal: "would omit the cache web/deps"},
		"its parent":             {keys: deps + "artifacts: [./web/]", refusal: "would omit"},
		"a wildcard around it":   {keys: deps + "artifacts: ['**/*']", refusal: "would omit"},
		"another exclusion":      {keys: deps + "artifacts: [., '!docs']", refusal: "would omit"},
		"excluded":               {keys: deps + "artifacts: [., '!web/deps']"},
		"its contents excluded":  {keys: deps + "artifacts: [., '!**/deps/**']"},
		"other files":            {keys: deps + "artifacts: [web/dist, '**/*.xml']"},
		"also named":             {keys: deps + "artifacts: [web, web/deps]", warning: codeCached},
		"in a snapshot":          {keys: deps + "artifacts: [web/deps/app]", warning: codeCached},
		"in a shared cache":      {keys: "cache: {key: o, path: out, mode: shared}, artifacts: [out/app]", refusal: "other runs can replace it"},
		"a report in a snapshot": {keys: deps + "tests: web/deps/junit.xml", refusal: "no reports are collected"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			src := "name: w\ndefaults: {image: 'node:26', cache: {path: node_modules, key: k}}\n" +
				"steps: [{id: install, run: make}, {id: test, run: make, " + c.keys + "}]"
			if c.refusal != "" {
				refused(t, src, Options{}, c.refusal)
				return
			}
			w, problems := Parse([]byte(src), Options{})
			var codes []string
			for _, p := range problems {
				codes = append(codes, p.Code)
			}
			if w == nil || strings.Join(codes, " ") != c.warning {
				t.Errorf("want the warning %q, got %v", c.warning, problems)
			}
		})
	}
}

func TestEveryCacheCanReachDependents(t *testing.T) {
	t.Parallel()
	var paths []string
	for i := range caches.MaxResults { // one result is the workspace's
		paths = append(paths, fmt.Sprint("dir", i))
	}
	parse(t, oneStep("cache: {key: k, path: ["+strings.Join(paths[1:], ", ")+"]}"))
	refused(t, oneStep("cache: {key: k, path: ["+strings.Join(paths, ", ")+"]}"), Options{}, "more than 127 caches")
}
