package github

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	gh "github.com/google/go-github/v94/github"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/hosted"
)

var _ forge.Rulesets = (*client)(nil)

// rule is an active rule of a branch. The library's type drops the kinds that it does not know, and those must count too.
type rule struct {
	Type       string
	RulesetID  int64 `json:"ruleset_id"`
	Parameters struct {
		Methods        []string `json:"allowed_merge_methods"`
		Approvals      int      `json:"required_approving_review_count"`
		CodeOwners     bool     `json:"require_code_owner_review"`
		ResolveThreads bool     `json:"required_review_thread_resolution"`
	}
}

// ruleset is what GitHub tells an account about a ruleset.
type ruleset struct {
	Name   string
	Bypass string `json:"current_user_can_bypass"` // always, exempt, pull_requests_only or never
}

// get reads a path below a repository.
func get[T any](ctx context.Context, t target, path string) (result T, _ *gh.Response, _ error) {
	req, err := t.NewRequest(ctx, http.MethodGet, "repos/"+t.owner+"/"+t.name+path, nil)
	if err != nil {
		return result, nil, err
	}
	resp, err := t.Do(req, &result)
	return result, resp, err
}

// rules returns no rule where GitHub has no rulesets: on an old server, and for a private repository on the free plan.
func (c *client) rules(ctx context.Context, repo, branch string) ([]rule, error) {
	rules, err := list(ctx, c, repo, func(t target, page gh.ListOptions) ([]rule, *gh.Response, error) {
		return get[[]rule](ctx, t, fmt.Sprintf("/rules/branches/%s?page=%d&per_page=%d", url.PathEscape(branch), page.Page, page.PerPage))
	})
	if errors.Is(err, forge.ErrNotFound) || hosted.StatusCode(err) == http.StatusForbidden {
		return nil, nil
	}
	return rules, err
}

func (c *client) ruleset(ctx context.Context, repo string, id int64) (ruleset, error) {
	return call(ctx, c, repo, func(t target) (ruleset, *gh.Response, error) {
		return get[ruleset](ctx, t, fmt.Sprintf("/rulesets/%d?includes_parents=true", id))
	})
}

func (c *client) PushGuarded(ctx context.Context, repo, branch string, deletes bool) (bool, error) {
	// Protected is also set by any ruleset. Enabled is set only by a classic protection rule.
	type protection struct {
		Protected  bool
		Protection struct{ Enabled *bool }
	}
	found, err := call(ctx, c, repo, func(t target) (protection, *gh.Response, error) {
		return get[protection](ctx, t, "/branches/"+url.PathEscape(branch))
	})
	creates := errors.Is(err, forge.ErrNotFound)
	if !creates && (err != nil || !found.Protected) {
		return false, err
	}
	classic := found.Protection.Enabled
	if found.Protected && (classic == nil || *classic) {
		return true, nil
	}
	rules, err := c.rules(ctx, repo, branch)
	if err != nil {
		return false, err
	}
	for _, r := range rules {
		if !r.restrictsPush(creates, deletes) {
			continue
		}
		set, err := c.ruleset(ctx, repo, r.RulesetID)
		if err != nil {
			return false, err
		}
		if set.Bypass != "never" && set.Bypass != "pull_requests_only" {
			return true, nil
		}
	}
	return found.Protected && len(rules) == 0, nil
}

// restrictsPush reports whether the rule can refuse a push of that kind.
func (r rule) restrictsPush(creates, deletes bool) bool {
	switch r.Type {
	case "copilot_code_review":
		return false
	case "creation":
		return creates
	case "deletion":
		return deletes
	case "update", "non_fast_forward", "pull_request", "merge_queue":
		return !creates && !deletes
	}
	return !deletes
}

func (c *client) MergeObstacle(ctx context.Context, repo string, p forge.PullRequest, method string) (string, error) {
	settings, err := call(ctx, c, repo, func(t target) (*gh.Repository, *gh.Response, error) {
		return t.Repositories.Get(ctx, t.owner, t.name)
	})
	if err != nil {
		return "", err
	}
	// GitHub omits these settings for an account that cannot write.
	allowed := map[string]*bool{"merge": settings.AllowMergeCommit, "squash": settings.AllowSquashMerge, "rebase": settings.AllowRebaseMerge}
	if allowed[method] != nil && !*allowed[method] {
		return fmt.Sprintf("the repository's settings do not allow the method %s; allow it, or change `method` in the review policy", method), nil
	}
	rules, err := c.rules(ctx, repo, p.BaseBranch)
	if err != nil {
		return "", err
	}
	for _, r := range rules {
		demand := r.forbids(method)
		if demand == "" && !r.needsReview() {
			continue
		}
		set, err := c.ruleset(ctx, repo, r.RulesetID)
		if err != nil {
			return "", err
		}
		if set.Bypass != "never" {
			continue
		}
		if demand == "" {
			demand, err = c.unmetReview(ctx, repo, p.Number, r)
		}
		if err != nil {
			return "", err
		}
		if demand != "" {
			return fmt.Sprintf("the ruleset %q %s", hosted.Line(set.Name, 100), demand), nil
		}
	}
	return "", nil
}

// forbids says why the rule refuses every merge with a method, or returns "".
func (r rule) forbids(method string) string {
	methods := r.Parameters.Methods
	switch {
	case r.Type == "update":
		return "restricts updates; add Slipway's account to its bypass list"
	case r.Type == "merge_queue":
		return "requires GitHub's own merge queue; turn that rule off"
	case r.Type == "required_linear_history" && method == "merge":
		return "requires a linear history; set `method` in the review policy to squash or rebase"
	case r.Type == "required_signatures" && method == "rebase":
		return "requires signed commits, which GitHub cannot create in a rebase; set `method` in the review policy to merge or squash"
	case len(methods) > 0 && !slices.Contains(methods, method):
		return fmt.Sprintf("allows only %s; change `method` in the review policy", strings.Join(methods, " and "))
	}
	return ""
}

func (r rule) needsApproval() bool { return r.Parameters.Approvals > 0 || r.Parameters.CodeOwners }

func (r rule) needsReview() bool { return r.needsApproval() || r.Parameters.ResolveThreads }

// Only the GraphQL API says whether a conversation is resolved.
const reviewQuery = `query($owner: String!, $name: String!, $number: Int!) {
  repository(owner: $owner, name: $name) {
    pullRequest(number: $number) { reviewDecision reviewThreads(last: 100) { nodes { isResolved } } }
  }
}`

type reviewState struct {
	ReviewDecision string
	ReviewThreads  struct{ Nodes []reviewThread }
}

type reviewThread struct{ IsResolved bool }

// unmetReview says what a pull request lacks for the rule, or returns "". A query that GitHub answers with errors finds nothing.
func (c *client) unmetReview(ctx context.Context, repo string, number int, r rule) (string, error) {
	review, err := call(ctx, c, repo, func(t target) (reviewState, *gh.Response, error) {
		var answer struct {
			Data struct {
				Repository struct{ PullRequest reviewState }
			}
		}
		query := map[string]any{"query": reviewQuery, "variables": map[string]any{"owner": t.owner, "name": t.name, "number": number}}
		// The path is /graphql on GitHub's own servers, and /api/graphql beside /api/v3/ on others.
		req, err := t.NewRequest(ctx, http.MethodPost, strings.TrimSuffix(c.endpoint.url, "v3/")+"graphql", query)
		if err != nil {
			return reviewState{}, nil, err
		}
		resp, err := t.Do(req, &answer)
		return answer.Data.Repository.PullRequest, resp, err
	})
	switch {
	case err != nil:
		return "", err
	case r.needsApproval() && review.ReviewDecision == "REVIEW_REQUIRED":
		return "requires an approval on GitHub", nil
	case r.Parameters.ResolveThreads && slices.Contains(review.ReviewThreads.Nodes, reviewThread{IsResolved: false}):
		return "requires that all conversations are resolved", nil
	}
	return "", nil
}
