package glob_test

import (
	"strings"
	"testing"

	"github.com/bmatcuk/doublestar/v4"
	"pgregory.net/rapid"

	"github.com/slipway-ci/slipway/shared/base/glob"
)

func TestMatch(t *testing.T) {
	for _, c := range []struct{ pattern, matches, misses string }{
		{"*", "main README.md", "feature/a"},
		{"**", "main a/b/c", ""},
		{"feature/*", "feature/a", "feature/a/b feature"},
		{"feature/**", "feature/a feature/a/b", "features/a"},
		{"feature-**", "feature-a feature-a/b", "feature/a"},
		{"**.go", "a.go internal/cart/cart.go", "a.gob ago"},
		{"src/**.js", "src/a.js src/a/b.js", "lib/src/a.js"},
		{"**/*src/**", "a/src/app.js my-src/code/js/app.js", "srcs/a"},
		{"**/migrate-*.sql", "migrate-1.sql db/sept/migrate-v1.sql", "db/migrate-a/b.sql"},
		{"**/docs/**.md", "docs/a.md x/docs/a/b.md", "xdocs/a.md"},
		{"*.jsx?", "page.js page.jsx", "page.j a/page.js"},
		{"v?/**.go", "v1/a/b.go v/a.go", "v12/a.go"},
		{"v?.?", "v1.2", "v12.3"},
		{"v[12].[0-9]+.[0-9]+", "v1.10.1 v2.0.0", "v3.0.0 v1..0 v1.2.3-rc1 v1x2x3"},
		{"v[!a-z]+", "v12", "va v1/2"},
		{"c++/**", "c++/a.cc", "c/a.cc cc/a.cc c+/a.cc"},
		{"v1.0+build*", "v1.0+build7", "v1.1+build7"},
		{`a\+`, "a+", "a aa"},
		{"**/+page.svelte", "routes/+page.svelte", "routes/page.svelte"},
		{"app/[id]/**", "app/[id]/page.js app/i/page.js", "app/id/page.js"},
		{"{**.go,go.{mod,sum}}", "a/b.go go.mod go.sum", "a/go.mod"},
		{"{./docs/,/src/*.c}", "docs/a/b src/a.c", "src/a/b.c"},
		{"a{,/}", "a a/b", "ab"},
		{"{,a}", "a", "b"},
		{"./x", "x", "a/x"},
		{"/x", "x", "a/x"},
		{"dir/", "dir/a dir/a/b", "dirs/a"},
		{"é+/**", "éé/a", "e/a"},
	} {
		p := glob.Compile(c.pattern)
		for names, want := range map[string]bool{c.matches: true, c.misses: false} {
			for _, name := range strings.Fields(names) {
				if p.Match(name) != want {
					t.Errorf("%s matches %s: got %t", c.pattern, name, !want)
				}
			}
		}
	}
}

func TestFilter(t *testing.T) {
	for _, c := range []struct {
		kind                      glob.Kind
		patterns, matches, misses string
	}{
		{glob.Refs, "", "main a/b", ""},
		{glob.Refs, "release", "release", "release/1"},
		{glob.Refs, "!wip/**", "main", "wip/a"},
		{glob.Refs, "releases/** !releases/**-alpha", "releases/10 releases/beta/a", "releases/10-alpha releases/beta/3-alpha main"},
		{glob.Paths, "*.md !README.md README*", "a.md README.md README.doc", "docs/a.md"},
		{glob.Paths, "docs apps/*/api", "docs docs/a/b apps/a/api/b", "docs2/a apps/a/b/api"},
		{glob.Paths, "docs/*", "docs/a", "docs/a/b"},
		{glob.Paths, "!docs", "src/a", "docs/a"},
		{glob.Trees, "docs/* v[0-9]+", "docs/a docs/a/b v12/a/b", "src/a v12a/b"},
	} {
		f := glob.NewFilter(c.kind, strings.Fields(c.patterns))
		for names, want := range map[string]bool{c.matches: true, c.misses: false} {
			for _, name := range strings.Fields(names) {
				if f.Match(name) != want {
					t.Errorf("[%s] selects %s: got %t", c.patterns, name, !want)
				}
			}
		}
	}
}

func TestGrantsUsesOnlyTheShellReading(t *testing.T) {
	patterns := []string{"release-?", "hotfix**", "v1+"}
	for name, want := range map[string]bool{"release-1": true, "release": false, "hotfix1": true, "hotfix/a": false, "v11": false} {
		if glob.Grants(patterns, name) != want {
			t.Errorf("%s: got %t", name, !want)
		}
	}
}

func text(parts ...string) *rapid.Generator[string] {
	return rapid.Custom(func(t *rapid.T) string {
		return strings.Join(rapid.SliceOfN(rapid.SampledFrom(parts), 1, 5).Draw(t, "parts"), "")
	})
}

func TestShellReadingIsKept(t *testing.T) {
	patterns := text("a", "b", "/", "*", "**", "?", "+", "[ab]", "[!a]", "{a,b/}", `\+`, ".")
	names := rapid.SliceOfN(text("a", "b", "/", "+", "."), 50, 50)
	rapid.Check(t, func(t *rapid.T) {
		pattern := patterns.Draw(t, "pattern")
		for _, name := range names.Draw(t, "names") {
			checkShellReading(t, pattern, name)
		}
	})
}

func checkShellReading(t interface{ Fatalf(string, ...any) }, pattern, name string) {
	p, shell := glob.Compile(pattern), doublestar.MatchUnvalidated(pattern, name)
	if got := p.Match(name); shell && !got || !p.Extended() && got != shell {
		t.Fatalf("%q matches %q: got %t, and %t in the shell reading", pattern, name, got, shell)
	}
	if (p.Match(name) || doublestar.MatchUnvalidated(pattern+"/**", name)) && !p.MatchTree(name) {
		t.Fatalf("%q does not match the tree of %q", pattern, name)
	}
}

func FuzzMatch(f *testing.F) {
	for _, pattern := range []string{"**.go", "v[0-9]+", "{a,{b,c}}/", `[\]-a]+`, "[z-a]?", `a\`, "[", "[!", "}{", "\xff+"} {
		f.Add(pattern, "a/b.go")
	}
	f.Add("/", "")
	f.Fuzz(func(t *testing.T, pattern, name string) {
		if strings.Count(pattern, "{") < 8 {
			checkShellReading(t, pattern, name)
		}
	})
}
