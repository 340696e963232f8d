package githubtest

import (
	"encoding/json"
	"maps"
	"net/http"
	"path"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
)

// Ruleset is a set of rules for branches. The double reports it, and does not enforce it.
type Ruleset struct {
	Name     string
	Branches string // a pattern of path.Match
	// Bypass is the caller's current_user_can_bypass.
	Bypass string
	// Rules have a type and parameters, as in GitHub's API.
	Rules []map[string]any
}

// Rules are the settings of a repository that restrict pushes and merges.
type Rules struct {
	Rulesets []Ruleset
	// Classic has the branches with a classic protection rule.
	Classic        []string
	NoMergeCommits bool
	// ReviewDecision and Resolved, which has an entry for each conversation, are those of every pull request.
	ReviewDecision string
	Resolved       []bool
}

// SetRules replaces the rules of a repository.
func (s *Server) SetRules(repo string, rules Rules) {
	defer s.lock()()
	s.repos[repo].rules = rules
}

func (r *repository) rulesOf(branch string) (rules []object) {
	for i, set := range r.rules.Rulesets {
		applies, _ := path.Match(set.Branches, branch)
		if !applies {
			continue
		}
		for _, rule := range set.Rules {
			active := object{"ruleset_id": i + 1, "ruleset_source_type": "Repository", "ruleset_source": r.name}
			maps.Copy(active, rule)
			rules = append(rules, active)
		}
	}
	return rules
}

func listRules(r *request) (int, any) {
	return http.StatusOK, complete{page(r, r.repo.rulesOf(r.params["branch"]))}
}

func getRuleset(r *request) (int, any) {
	id := r.number("ruleset_id")
	if id < 1 || id > int64(len(r.repo.rules.Rulesets)) {
		return notFound()
	}
	set := r.repo.rules.Rulesets[id-1]
	return http.StatusOK, object{"id": id, "name": set.Name, "enforcement": "active", "current_user_can_bypass": set.Bypass}
}

func getBranch(r *request) (int, any) {
	name := r.params["branch"]
	_, exists := r.repo.refs()[forge.BranchPrefix+name]
	if !exists {
		return notFound()
	}
	classic := slices.Contains(r.repo.rules.Classic, name)
	commit := object{"commit": object{"tree": object{}}}
	return http.StatusOK, object{
		"name": name, "commit": commit, "protected": classic || len(r.repo.rulesOf(name)) > 0, "protection": object{"enabled": classic},
	}
}

// serveGraphQL answers the one query that Slipway sends.
func (s *Server) serveGraphQL(w http.ResponseWriter, body []byte) {
	var query struct{ Variables struct{ Owner, Name string } }
	err := json.Unmarshal(body, &query)
	repo := s.repos[query.Variables.Owner+"/"+query.Variables.Name]
	if err != nil || repo == nil {
		s.t.Errorf("GitHub double: unexpected GraphQL query %s", body)
		return
	}
	threads := mapped(repo.rules.Resolved, func(resolved bool) object { return object{"isResolved": resolved} })
	pull := object{"reviewDecision": repo.rules.ReviewDecision, "reviewThreads": object{"nodes": threads}}
	_ = json.NewEncoder(w).Encode(object{"data": object{"repository": object{"pullRequest": pull}}}) // the client may be gone
}
