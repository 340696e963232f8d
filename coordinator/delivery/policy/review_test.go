package policy

import (
	"fmt"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

func TestReviewRules(t *testing.T) {
	t.Parallel()
	approval := func(login string, teams ...string) Review {
		return Review{Login: login, Commit: "head", Approved: true, Writer: true, Teams: teams}
	}
	objection, stale := Review{Login: "bob", Commit: "old", Writer: true}, Review{Login: "bob", Commit: "old", Approved: true, Writer: true}
	owned := []Ownership{{Owners: []string{"@bob", "@cy"}, Paths: []string{"a"}}, {Owners: []string{"@acme/db"}, Paths: []string{"b"}}}
	for name, c := range map[string]struct {
		rules, unmet, says string
		in                 PullRequest
	}{
		"enough":             {rules: "approvals: 2", in: PullRequest{Reviews: []Review{approval("bob"), approval("cy")}}},
		"one user twice":     {rules: "approvals: 2", in: PullRequest{Reviews: []Review{approval("bob"), approval("Bob")}}, unmet: "reviews"},
		"authors":            {rules: "approvals: 1", in: PullRequest{Contributors: []string{"bob"}, Reviews: []Review{approval("Ann"), approval("bob")}}, unmet: "reviews", says: "bob is an author"},
		"authors allowed":    {rules: "approvals: 1, not_author: false", in: PullRequest{Contributors: []string{"bob"}, Reviews: []Review{approval("bob")}}},
		"reader":             {rules: "approvals: 1", in: PullRequest{Reviews: []Review{{Login: "bob", Commit: "head", Approved: true}, {Login: "cy"}}}, unmet: "reviews"},
		"earlier commit":     {rules: "approvals: 1", in: PullRequest{Reviews: []Review{stale}}, unmet: "reviews", says: "earlier commit"},
		"any commit":         {rules: "approvals: 1, latest_commit: false", in: PullRequest{Reviews: []Review{stale}}},
		"changed their mind": {rules: "approvals: 1", in: PullRequest{Reviews: []Review{approval("bob"), objection}}, unmet: "reviews change_requests"},
		"objection cleared":  {rules: "approvals: 1", in: PullRequest{Reviews: []Review{objection, approval("bob")}}},
		"dismissed":          {rules: "approvals: 1", in: PullRequest{Reviews: []Review{approval("bob"), {Login: "bob", Writer: true, Dismissed: true}}}, unmet: "reviews"},
		"retargeted": {
			rules: "approvals: 1, latest_commit: false", unmet: "reviews change_requests",
			says: "bob approved before the base branch changed",
			in: PullRequest{Reviews: []Review{
				{Login: "bob", Approved: true, Writer: true, Retargeted: true}, {Login: "cy", Writer: true, Retargeted: true},
			}},
		},
		"hidden approver": {
			rules: "approvals: 1", unmet: "reviews", says: "the access of bob is unknown (hidden)",
			in: PullRequest{Reviews: []Review{{Login: "bob", Commit: "head", Approved: true, AccessProblem: "hidden"}}},
		},
		"hidden objector": {
			unmet: "change_requests", says: "counted because the access of bob is unknown (hidden)",
			in: PullRequest{Reviews: []Review{{Login: "bob", AccessProblem: "hidden"}}},
		},
		"skipped owners": {
			rules: "code_owners: true", in: PullRequest{SkippedOwners: []string{"line 3"}}, says: "skipped in CODEOWNERS: line 3",
		},
		"one owner missing": {rules: "code_owners: true", in: PullRequest{Ownership: owned, Reviews: []Review{approval("CY")}}, unmet: "code_owners", says: "@acme/db can approve"},
		"all owners":        {rules: "code_owners: true", in: PullRequest{Ownership: owned, Reviews: []Review{approval("cy", "@acme/db")}}},
		"stale owner":       {rules: "code_owners: true", in: PullRequest{Ownership: owned[:1], Reviews: []Review{stale}}, unmet: "code_owners"},
		"unreadable owners": {rules: "code_owners: true", in: PullRequest{Unknown: map[policy.Gate]string{policy.GateCodeOwners: "line 3"}}, unmet: "code_owners", says: "line 3"},
		"checks":            {rules: "checks: [a, b]", in: PullRequest{Checks: map[string]Check{"a": {Passed: true}}}, unmet: "check", says: "b has not reported"},
		"draft from a fork": {in: PullRequest{Draft: true, Untrusted: true}, unmet: "draft fork"},
	} {
		c.in.Head, c.in.Author = "head", "ann"
		v := EvaluateReview([]*policy.Policy{parse(t, "review: {"+c.rules+"}")}, c.in)
		if closed(v) != c.unmet || !strings.Contains(fmt.Sprint(v.Conditions), c.says) {
			t.Errorf("%s: %+v", name, v.Conditions)
		}
	}
}

func TestReviewScope(t *testing.T) {
	t.Parallel()
	protected := parse(t, "review: {auto_merge: true, method: squash}")
	releases := parse(t, "applies: {repo: Acme/*, branch: release/*}\nreview: {auto_merge: false}")
	for target, want := range map[Target]string{
		{Repo: "acme/api", Branch: "main", Protected: true}:        "1 true true",
		{Repo: "acme/api", Branch: "topic"}:                        "0 false false",
		{Repo: "ACME/api", Branch: "release/1/x"}:                  "1 false false",
		{Repo: "acme/api", Branch: "release/1", Protected: true}:   "2 false true",
		{Repo: "other/api", Branch: "release/1", Protected: false}: "0 false false",
	} {
		list := ReviewPolicies([]*policy.Policy{protected, releases}, target)
		if auto, squash := MergeSettings(list); fmt.Sprint(len(list), auto, squash) != want {
			t.Errorf("%+v: %d policies, auto %t, squash %t; want %s", target, len(list), auto, squash, want)
		}
	}
}

func TestCodeOwners(t *testing.T) {
	t.Parallel()
	file := "\uFEFF# owners\r\n* @Lead\r\n/db/ @acme/db @j.doe # the schema\r\n/db/README.md\r\n"
	got, _, err := CodeOwners(file, []string{"db/1.sql", "db/README.md", "main.go", "web/db/x"}, true)
	if want := "[{[@acme/db @j.doe] [db/1.sql]} {[@lead] [main.go web/db/x]}]"; err != nil || fmt.Sprint(got) != want {
		t.Errorf("got %v, %v", got, err)
	}
	for file, want := range map[string]string{
		"docs/.* @a": "regular expression",
		`.*\.go @a`:  "regular expression",
	} {
		if _, _, err := CodeOwners(file, []string{"a"}, true); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.20q: %v", file, err)
		}
	}
}
