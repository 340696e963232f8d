package configdiff

import (
	"strings"
	"testing"
)

func TestSplitHidesNoRealChange(t *testing.T) {
	a, b := strings.Repeat("a", 40), strings.Repeat("b", 40)
	change := func(key, from, to string) Change { return Change{Key: key, From: &from, To: &to} }
	commit, image := change("commit", a, b), change("image", "shop@sha256:1", "shop@sha256:2")
	for name, c := range map[string]struct {
		changes []Change
		want    string
	}{
		"a new build":          {[]Change{change("release", "r1", "r2"), image, commit, change("env.V", "v-"+a, "v-"+b)}, ""},
		"more than the commit": {[]Change{commit, change("env.V", "v-"+a, "w-"+b)}, "env.V"},
		"the same commit":      {[]Change{image}, "image"},
		"another repository":   {[]Change{commit, change("image", "shop@sha256:1", "other@sha256:2")}, "image"},
		"text as a commit":     {[]Change{change("commit", "false", "true"), change("public", "false", "true")}, "public"},
		"the commit is lost":   {[]Change{{Key: "commit", From: &a}}, "commit"},
	} {
		settings, identifiers := Split(c.changes)
		got := ""
		for _, s := range settings {
			got += s.Key
		}
		if got != c.want || len(settings)+len(identifiers) != len(c.changes) {
			t.Errorf("%s: the settings are %q", name, got)
		}
	}
}
