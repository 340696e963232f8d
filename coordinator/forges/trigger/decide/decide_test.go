package decide_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

func workflow(t *testing.T, on string) []decide.File {
	t.Helper()
	w, problems := spec.Parse([]byte("on: "+on+"\nsteps: [{ run: x, image: 'a:1' }]"), spec.Options{})
	if w == nil {
		t.Fatal(problems)
	}
	return []decide.File{{Path: ".slipway/ci.yaml", Workflow: w}}
}

func TestFilters(t *testing.T) {
	const none = ci.CheckState("")
	for _, c := range []struct {
		on, dir, ref, changed string
		want                  ci.CheckState
	}{
		{"push", "", "heads/a/b", "", ci.CheckRun},
		{"push", "", "tags/v1", "", none},
		{"dispatch", "", "heads/main", "", none},
		{"{push: false}", "", "heads/main", "", none},
		{"{push: main}", "", "heads/main2", "", ci.CheckSkipped},
		{"{push: ['release/*']}", "", "heads/release/1/x", "", ci.CheckSkipped},
		{"{push: ['release/**', '!release/old*', release/older]}", "", "heads/release/old", "", ci.CheckSkipped},
		{"{push: ['release/**', '!release/old*', release/older]}", "", "heads/release/older", "", ci.CheckRun},
		{"{push: {branches-ignore: wip/**}}", "", "heads/main", "", ci.CheckRun},
		{"{push: {tags: v*}}", "", "heads/main", "", none},
		{"{push: {tags: v*}}", "api", "tags/v1", "", ci.CheckRun},
		{"{push: {paths: docs/}}", "", "heads/main", "a docs/x/y", ci.CheckRun},
		{"{push: {paths: '*.md'}}", "", "heads/main", "docs/a.md", ci.CheckSkipped},
		{"{push: {paths-ignore: '**/*.md'}}", "", "heads/main", "a.md docs/b.md", ci.CheckSkipped},
		{"{push: {paths-ignore: '**/*.md'}}", "", "heads/main", "a.md b.go", ci.CheckRun},
		{"{push: {paths: src/}}", "", "heads/main", "incomplete", ci.CheckRun},
		{"{push: {paths-ignore: '**/*.md'}}", "api", "heads/main", "web/a.go api/a.md", ci.CheckSkipped},
		{"{push: {paths: [api/, go.mod]}}", "api", "heads/main", "go.mod", ci.CheckRun},
	} {
		r, h, files := &ci.Repo{Dir: c.dir}, &ci.Head{Ref: "refs/" + c.ref}, workflow(t, c.on)
		e, got := decide.Event{Head: h}, none
		if decide.NeedsChanges(r, h, files) {
			e.Changes = decide.Changes{Paths: strings.Fields(c.changed), Incomplete: c.changed == "incomplete"}
		}
		for _, check := range decide.Checks(r, e, files) {
			got = check.State
		}
		if got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestPullRequestActions(t *testing.T) {
	states := []decide.PullRequest{
		{Commit: "a", BaseBranch: "dev", Draft: true},
		{Commit: "a", BaseBranch: "dev", Draft: true},  // a duplicate
		{Commit: "a", BaseBranch: "main", Draft: true}, // retargeted
		{Commit: "a", BaseBranch: "main"},
		{Commit: "b", BaseBranch: "main"},
		{Commit: "b", BaseBranch: "main", Closed: true},
		{Commit: "b", BaseBranch: "main"},
	}
	// For each state: a new Run, the run is Kept, Skipped, or nothing to decide.
	for on, want := range map[string]string{
		"pull_request":         "R-RKR-R",
		"{pull_request: main}": "S-RKR-R",

		"{pull_request: {types: ready_for_review}}":      "S-SRS-S",
		"{pull_request: {types: [opened, synchronize]}}": "R-RKR-K",
	} {
		var head *ci.Head
		got := ""
		for _, now := range states {
			next, action := decide.Pull(head, now)
			if next != nil {
				head = next
			}
			if !next.Open() {
				got += "-"
				continue
			}
			head.Checks = decide.Checks(&ci.Repo{}, decide.Event{Head: head, Action: action}, workflow(t, on))
			switch c := &head.Checks[0]; {
			case c.Run != "":
				got += "K"
			case c.State == ci.CheckRun:
				got, c.Run = got+"R", "run"
			default:
				got += "S"
			}
		}
		if got != want {
			t.Errorf("%s: got %s, want %s", on, got, want)
		}
	}
}

func TestFilesThatDifferInExtensionHaveTwoChecks(t *testing.T) {
	bad := []ci.FileProblem{{Message: "bad"}}
	files := []decide.File{{Path: ".slipway/a.yaml", Problems: bad}, {Path: ".slipway/a.yml", Problems: bad}}
	checks := decide.Checks(&ci.Repo{Tenant: "shop"}, decide.Event{Head: &ci.Head{Ref: "refs/heads/main"}}, files)
	if checks[0].Name != "slipway/shop/a (push)" || checks[1].Name != "slipway/shop/a.yml (push)" {
		t.Errorf("checks: %+v", checks)
	}
}

func TestCommands(t *testing.T) {
	for body, want := range map[string]string{
		"/retry":                                  "[{/retry []}]",
		"LGTM\r\n/OK-TO-TEST  abc \r\n":           "[{/ok-to-test [abc]}]",
		"/skip lint known bug\n/retry":            "[{/skip [lint known bug]} {/retry []}]",
		"please /retry\n> /retry\n    /retry":     "[]",
		"/retrying\n/usr/bin/make":                "[]",
		"````\n```\n/retry\n````\n/cancel":        "[{/cancel []}]",
		"~~~sh\n/retry":                           "[]",
		"hi <!--\n/ok-to-test\n-->\n/cancel":      "[{/cancel []}]",
		"<!-- slipway:1234 -->\nthe log:\n/retry": "[]",
	} {
		if got := fmt.Sprint(decide.Commands(body)); got != want {
			t.Errorf("%q: got %s, want %s", body, got, want)
		}
	}
}

func FuzzCommands(f *testing.F) {
	f.Add("/retry a\n```\n/cancel\n<!--")
	f.Fuzz(func(t *testing.T, body string) {
		decide.Commands(body)
		if quoted := "> " + strings.ReplaceAll(body, "\n", "\n> "); len(decide.Commands(quoted)) > 0 {
			t.Errorf("the quotation %q has a command", quoted)
		}
	})
}
