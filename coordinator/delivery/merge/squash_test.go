package merge

import (
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
)

func TestSquashMessage(t *testing.T) {
	by := func(login, message string) forge.LogCommit {
		return forge.LogCommit{Commit: forge.Commit{Author: login, Message: message}, Login: login, Email: login + "@example.com"}
	}
	update := by("cy", "Merge main")
	update.Parents = []string{"a", "b"}
	for name, c := range map[string]struct {
		title, body, want string
		commits           []forge.LogCommit // newest first
		skips             bool
	}{
		"description and co-authors": {
			title: "Add", body: "<!-- Say why -->\r\nWhy.\r\n\r\nco-authored-by: Bob <BOB@example.com>",
			commits: []forge.LogCommit{update, by("bob", "Two\n\nCo-authored-by: Di <di@example.com>"), by("bob", "One"), by("ann", "Zero")},
			want:    "Add (#7)\n\nWhy.\n\nCo-authored-by: bob <bob@example.com>\nCo-authored-by: Di <di@example.com>",
		},
		"no description": {
			title:   "Add",
			commits: []forge.LogCommit{by("ann", "Two\n\nBREAKING CHANGE: x"), by("ann", "One [skip ci]\n\nskip-checks: true")},
			want:    "Add (#7)\n\n* One\n\n* Two\n\nBREAKING CHANGE: x",
		},
		"one commit": {title: "Add", commits: []forge.LogCommit{by("ann", "Add\n\nWhy.")}, want: "Add (#7)\n\nWhy."},
		"marker of one commit": {
			title: "Docs [skip [no ci] ci]", body: "Why.\n[ci skip]",
			commits: []forge.LogCommit{by("ann", "Code"), by("ann", "Docs [skip ci]")},
			want:    "Docs (#7)\n\nWhy.",
		},
		"marker of all commits": {
			title: "Docs", body: "Why.", commits: []forge.LogCommit{by("ann", "Docs [skip ci]")},
			want: "Docs (#7) [skip ci]\n\nWhy.", skips: true,
		},
	} {
		pr := forge.PullRequest{Number: 7, Title: c.title, Body: c.body, Author: forge.User{Login: "ann"}}
		subject, body := squashMessage(pr, forge.Log{Commits: c.commits})
		if got := subject + "\n\n" + body; got != c.want || decide.SkipsCI(got) != c.skips {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
