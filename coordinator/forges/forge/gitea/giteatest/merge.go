package giteatest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
)

// Review implements forgetest.Host.
func (s *Server) Review(t testing.TB, repo string, number int, login, commit string, approve bool) int64 {
	t.Helper()
	in := object{"event": "REQUEST_CHANGES", "body": "Reviewed.", "commit_id": commit}
	if approve {
		in["event"] = "APPROVED"
	}
	var review struct{ ID int64 }
	s.Call(t, login, fmt.Sprintf("POST /repos/%s/pulls/%d/reviews", repo, number), in, &review)
	return review.ID
}

// DismissReview implements forgetest.Host.
func (s *Server) DismissReview(t testing.TB, repo string, number int, id int64) {
	t.Helper()
	s.Call(t, forgetest.Owner, fmt.Sprintf("POST /repos/%s/pulls/%d/reviews/%d/dismissals", repo, number, id), object{"message": "Outdated."}, nil)
}

// CreateTeam implements forgetest.Host. Slipway's account creates the organization,
// because Gitea shows a team's members only to its members and the organization's owners.
func (s *Server) CreateTeam(t testing.TB, team string, members ...string) {
	t.Helper()
	org, name, _ := strings.Cut(team, "/")
	s.Call(t, forgetest.BotLogin, "POST /orgs", object{"username": org}, nil)
	var created struct{ ID int64 }
	s.Call(t, forgetest.BotLogin, "POST /orgs/"+org+"/teams", object{"name": name, "permission": "read", "units": []string{"repo.code"}}, &created)
	for _, login := range members {
		s.Call(t, forgetest.BotLogin, fmt.Sprintf("PUT /teams/%d/members/%s", created.ID, login), nil, nil)
	}
}

// Retarget implements forgetest.BranchHost.
func (s *Server) Retarget(t testing.TB, repo string, number int, base string) {
	t.Helper()
	s.Call(t, forgetest.Owner, fmt.Sprintf("PATCH /repos/%s/pulls/%d", repo, number), object{"base": base}, nil)
}

// RequireUpToDate implements forgetest.BranchHost.
func (s *Server) RequireUpToDate(t testing.TB, repo string) {
	t.Helper()
	rule := object{"rule_name": "ma*", "enable_push": true, "block_on_outdated_branch": true}
	s.Call(t, forgetest.Owner, "POST /repos/"+repo+"/branch_protections", rule, nil)
}

var _ forgetest.BranchHost = (*Server)(nil)
