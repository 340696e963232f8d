//go:build e2e

package github_test

import (
	"maps"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/github/githubtest"
)

func ruleset(bypass string, rules ...map[string]any) []githubtest.Ruleset {
	return []githubtest.Ruleset{{Name: "Company", Branches: "team/*", Bypass: bypass, Rules: rules}}
}

func rule(kind string) map[string]any { return map[string]any{"type": kind} }

func pullRule(name string, value any) map[string]any {
	parameters := map[string]any{
		"dismiss_stale_reviews_on_push": false, "require_code_owner_review": false, "require_last_push_approval": false,
		"required_approving_review_count": 0, "required_review_thread_resolution": false,
	}
	maps.Copy(parameters, map[string]any{name: value})
	return map[string]any{"type": "pull_request", "parameters": parameters}
}

func TestE2EGitHubRulesThatRefuseAMerge(t *testing.T) {
	x := start(t, githubtest.App)
	linear := ruleset("never", rule("deletion"), rule("required_linear_history"))
	threads := ruleset("never", pullRule("required_review_thread_resolution", true))
	approvals := ruleset("never", pullRule("required_approving_review_count", 1))
	onlySquash := ruleset("never", pullRule("allowed_merge_methods", []string{"squash"}))
	for _, c := range []struct {
		name         string
		rules        githubtest.Rules
		method, want string
	}{
		{"no rules", githubtest.Rules{}, "merge", ""},
		{"merge commits are off", githubtest.Rules{NoMergeCommits: true}, "merge", "settings do not allow the method merge"},
		{"merge commits are off for a squash", githubtest.Rules{NoMergeCommits: true}, "squash", ""},
		{"linear history", githubtest.Rules{Rulesets: linear}, "merge", `"Company" requires a linear history`},
		{"linear history with a squash", githubtest.Rules{Rulesets: linear}, "squash", ""},
		{"another method", githubtest.Rules{Rulesets: onlySquash}, "rebase", "allows only squash"},
		{"signatures", githubtest.Rules{Rulesets: ruleset("never", rule("required_signatures"))}, "rebase", "signed commits"},
		{"restricted updates", githubtest.Rules{Rulesets: ruleset("never", rule("update"))}, "merge", "bypass list"},
		{"bypassed", githubtest.Rules{Rulesets: ruleset("pull_requests_only", rule("update"))}, "merge", ""},
		{"open conversation", githubtest.Rules{Rulesets: threads, Resolved: []bool{true, false}}, "merge", "conversations"},
		{"resolved conversation", githubtest.Rules{Rulesets: threads, Resolved: []bool{true}}, "merge", ""},
		{"no approval", githubtest.Rules{Rulesets: approvals, ReviewDecision: "REVIEW_REQUIRED"}, "merge", "an approval"},
		{"approved", githubtest.Rules{Rulesets: approvals, ReviewDecision: "APPROVED", Resolved: []bool{false}}, "merge", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			x.server.SetRules(x.repo, c.rules)
			pull := forge.PullRequest{Number: 1, BaseBranch: "team/stable"}
			got, err := x.forge.(forge.Rulesets).MergeObstacle(t.Context(), x.repo, pull, c.method)
			if err != nil || !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
				t.Errorf("got %q, %v; want %q", got, err, c.want)
			}
		})
	}
}

func TestE2EGitHubRulesThatGuardAPush(t *testing.T) {
	x := start(t, githubtest.App)
	x.work.Push("main:team/docs")
	for _, c := range []struct {
		name                    string
		rules                   githubtest.Rules
		create, update, deletes bool
	}{
		{"no rules", githubtest.Rules{}, false, false, false},
		{"classic protection", githubtest.Rules{Classic: []string{"team/docs"}}, false, true, true},
		{"GitHub enforces it", githubtest.Rules{Rulesets: ruleset("never", rule("update"), rule("creation"))}, false, false, false},
		{"bypass for merges", githubtest.Rules{Rulesets: ruleset("pull_requests_only", rule("update"))}, false, false, false},
		{"bypassed updates", githubtest.Rules{Rulesets: ruleset("always", rule("update"))}, false, true, false},
		{"bypassed creation", githubtest.Rules{Rulesets: ruleset("always", rule("creation"))}, true, false, false},
		{"bypassed deletion", githubtest.Rules{Rulesets: ruleset("always", rule("deletion"))}, false, false, true},
		{"bypassed signatures", githubtest.Rules{Rulesets: ruleset("always", rule("required_signatures"))}, true, true, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			x.server.SetRules(x.repo, c.rules)
			check := func(branch string, deletes, want bool) {
				got, err := x.forge.(forge.Rulesets).PushGuarded(t.Context(), x.repo, branch, deletes)
				if err != nil || got != want {
					t.Errorf("%s, deletes %t: got %t, %v", branch, deletes, got, err)
				}
			}
			check("team/new", false, c.create)
			check("team/docs", false, c.update)
			check("team/docs", true, c.deletes)
		})
	}
}
