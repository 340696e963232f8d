package glob_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/glob"
)

func TestMistake(t *testing.T) {
	for _, c := range []struct {
		kind     glob.Kind
		problem  string
		patterns []string
	}{
		{glob.Refs, "", []string{"main", "v1.*", "v*.*.*", `v[0-9]+\.[0-9]+`, "[^a]*", "{a,b{c,d},e}", `a\,b`}},
		{glob.Refs, "", []string{"**", "v1.0+build", "v*-rc.*", "v*-dev.*", "a/refs/b"}},
		{glob.Refs, "regular expression", []string{"^main$", "/^v.*/", "release-.*", "release/.*", ".*", "main|dev"}},
		{glob.Refs, "regular expression", []string{`v\d+`, "v.+", "v.*", "api/v.*", "v[0-9]{1,3}", "(main)"}},
		{glob.Refs, "short names", []string{"origin/main", "{main,refs/heads/dev}"}},
		{glob.Refs, "git allows", []string{"a..b", "a//b", "a:b", "a/.b", "a.lock"}},
		{glob.Refs, "several", []string{"main,dev", "{a,b},c"}},
		{glob.Refs, "space", []string{"{main, dev}"}},
		{glob.Refs, "variable", []string{"$BRANCH", "${BRANCH}"}},
		{glob.Paths, "", []string{".", ".*", "**/.*", "*.*", "My Project/**", "app/(auth)/**"}},
		{glob.Paths, "", []string{"routes/$id.tsx", `app/\[id\]/**`, "c++/**", "go.{mod,sum}"}},
		{glob.Paths, "regular expression", []string{`src/.*\.go`, "^src/", "*.(js|ts)", "src/!(gen)/**", "[[:digit:]]"}},
		{glob.Paths, "backslash", []string{`src\main`, `src\**`, `docs\docs`, `a\\b`}},
		{glob.Paths, "no path", []string{"../lib/**", "a/./b", "a//b"}},
		{glob.Paths, "several", []string{"**.go,go.mod", "a/*;b/*", "src/** docs/**"}},
	} {
		for _, pattern := range c.patterns {
			problem, hint := glob.Mistake(c.kind, pattern)
			if !strings.Contains(problem, c.problem) || (problem == "") != (c.problem == "") || (hint == "") != (problem == "") {
				t.Errorf("%s: got %q (%s), want %q", pattern, problem, hint, c.problem)
			}
		}
	}
}

func TestFields(t *testing.T) {
	got, want := glob.Fields(" !stages/prod  stages/* {a, b}\n"), []string{"stages/*", "{a, b}", "!stages/prod"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestExamplesMatchTheirPattern(t *testing.T) {
	for _, pattern := range []string{"main", "**", "a/**/b", "**.go", "v[0-9]+.?", "{a,b}/*", "[!a]x", `c++/\*`} {
		names := glob.Examples(pattern)
		if len(names) == 0 || slices.ContainsFunc(names, func(name string) bool { return !glob.Compile(pattern).Match(name) }) {
			t.Errorf("%s: got %q", pattern, names)
		}
	}
}
