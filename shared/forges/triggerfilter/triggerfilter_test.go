package triggerfilter

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/glob"
	"github.com/slipway-ci/slipway/shared/ci"
)

// The first cases are those of GitHub's filter pattern cheat sheet.
func TestActionsFilters(t *testing.T) {
	t.Parallel()
	w := &ci.Workflow{Actions: &ci.ActionsWorkflow{}}
	for _, c := range []struct{ filter, matches, others string }{
		{"feature/*", "feature/my-branch", "feature/a/b feature"},
		{"feature/**", "feature/a feature/a/b", "features/a"},
		{"*", "main", "a/b"},
		{"*feature", "mona-feature feature", "a/feature"},
		{"v[12].[0-9]+.[0-9]+", "v1.10.1 v2.0.0", "v3.0.0 v1.0 v1x0x0"},
		{"*.jsx?", "page.js page.jsx", "page.jsxx page.jsxa"},
		{"**.js", "index.js src/js/app.js", "index.jsx"},
		{"docs/**/*.md", "docs/README.md docs/a/b.md", "README.md"},
		{"**/docs/**", "docs/a dir/docs/b/c", "mydocs/a"},
		{"**/*-post.md", "my-post.md path/their-post.md", "post.md"},
		{"*.md !README.md README*", "hello.md README.md README.doc", "docs/a.md"},
		{"releases/** !releases/**-alpha", "releases/10 releases/beta/mona", "releases/10-alpha releases/beta/3-alpha main"},
		{"!docs/** !*.md", "src/a.go src/a.md", "docs/a README.md"},
		{"", "main a/b", ""},
		{"docs", "docs", "docs/a"},
		{"*.{c,h}", "a.{c,h}", "a.c"},
		{"größe/*", "größe/a", "grösse/a"},
		{"c++", "c++", "c cc"},
	} {
		matches := Matcher(w, glob.Paths, strings.Fields(c.filter), 1)
		for want, names := range map[bool]string{true: c.matches, false: c.others} {
			for name := range strings.FieldsSeq(names) {
				if matches(name) != want {
					t.Errorf("%q matches %s: %t", c.filter, name, !want)
				}
			}
		}
	}
}
