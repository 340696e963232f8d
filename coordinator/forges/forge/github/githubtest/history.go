package githubtest

import (
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
)

var _ forgetest.BranchHost = (*Server)(nil)

func listIssueEvents(r *request) (int, any) {
	if p := r.repo.issue(r.number("issue_number")); p != nil {
		return http.StatusOK, page(r, p.events)
	}
	return notFound()
}

func listActivity(r *request) (int, any) {
	found := []object{}
	for _, push := range slices.Backward(r.repo.activity) {
		if push["ref"] == r.URL.Query().Get("ref") {
			found = append(found, push)
		}
	}
	return http.StatusOK, found
}

func (s *Server) recordPush(repo *repository, login, ref, commit string) {
	kind := "push"
	if commit == "" {
		kind = "branch_deletion"
	}
	repo.activity = append(repo.activity, object{
		"id": s.next(), "ref": ref, "after": commit, "activity_type": kind, "actor": userJSON(login), "timestamp": timestamp(time.Now()),
	})
}

// outdated reports whether the rule "require branches to be up to date" blocks a pull request.
func (r *repository) outdated(p *issue) bool {
	if !r.upToDate || p.base != "main" {
		return false
	}
	_, contained := r.git("merge-base", "--is-ancestor", forge.BranchPrefix+p.base, p.headCommit)
	return !contained
}

// Retarget implements forgetest.BranchHost. It sends no webhook, because no example of it is published.
func (s *Server) Retarget(_ testing.TB, repo string, number int, base string) {
	defer s.lock()()
	r := s.repos[repo]
	p := r.issue(int64(number))
	p.base, p.baseCommit, p.updated = base, r.refs()[forge.BranchPrefix+base].commit, time.Now()
	p.events = append(p.events, object{
		"id": s.next(), "event": "base_ref_changed", "actor": userJSON(forgetest.Owner), "created_at": timestamp(p.updated),
	})
}

// RequireUpToDate implements forgetest.BranchHost.
func (s *Server) RequireUpToDate(_ testing.TB, repo string) {
	defer s.lock()()
	s.repos[repo].upToDate = true
}
