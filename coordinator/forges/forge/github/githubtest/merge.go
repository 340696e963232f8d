package githubtest

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
)

func (r *request) pull() *issue {
	if p := r.repo.issue(r.number("pull_number")); p != nil && p.head != nil {
		return p
	}
	return nil
}

func listReviews(r *request) (int, any) {
	if p := r.pull(); p != nil {
		return http.StatusOK, page(r, p.reviews)
	}
	return notFound()
}

// listPullCommits attributes a commit to the account whose address is LOGIN@example.com.
func listPullCommits(r *request) (int, any) {
	p := r.pull()
	if p == nil {
		return notFound()
	}
	account := func(email string) any {
		if login := strings.TrimSuffix(email, "@example.com"); slices.Contains(logins, login) {
			return userJSON(login)
		}
		return nil
	}
	out, _ := r.repo.git("log", "--reverse", "--format=%H %ae %ce", p.baseCommit+".."+p.headCommit)
	var commits []object
	for line := range strings.Lines(out) {
		f := strings.Fields(line)
		commits = append(commits, object{"sha": f[0], "author": account(f[1]), "committer": account(f[2])})
	}
	return http.StatusOK, page(r, commits[:min(len(commits), 250)])
}

func getTeamMembership(r *request) (int, any) {
	if !slices.Contains(r.server.teams[r.params["org"]+"/"+r.params["team_slug"]], r.params["username"]) {
		return notFound()
	}
	return http.StatusOK, object{"role": "member", "state": "active"}
}

func mergePull(r *request) (int, any) {
	p := r.pull()
	if p == nil {
		return notFound()
	}
	base := "refs/heads/" + p.base
	before := r.repo.refs()[base]
	tree, clean := r.repo.git("merge-tree", "--write-tree", before.commit, p.headCommit)
	switch sha := text(r.body, "sha"); {
	case p.closed || !clean:
		return failure(http.StatusMethodNotAllowed, "Pull Request is not mergeable")
	case r.repo.outdated(p):
		return failure(http.StatusMethodNotAllowed, "Required status checks are expected.")
	case sha != "" && sha != p.headCommit:
		return failure(http.StatusConflict, "Head branch was modified. Review and try the merge again.")
	}
	message := fmt.Sprint("Merge pull request #", p.number)
	if subject := text(r.body, "commit_title"); subject != "" {
		message = subject + "\n\n" + text(r.body, "commit_message")
	}
	args := []string{"-c", "user.name=GitHub", "-c", "user.email=noreply@github.invalid", "commit-tree", "-m", message, "-p", before.commit}
	if text(r.body, "merge_method") != "squash" && text(r.body, "merge_method") != "rebase" { // the double rebases into one commit
		args = append(args, "-p", p.headCommit)
	}
	commit, _ := r.repo.git(append(args, strings.TrimSpace(tree))...)
	p.mergeCommit, p.closed, p.updated = strings.TrimSpace(commit), true, time.Now()
	if _, ok := r.repo.git("update-ref", base, p.mergeCommit); !ok {
		r.server.t.Errorf("GitHub double: cannot merge pull request %d", p.number)
	}
	r.server.sendPush(r.repo, r.caller.login, base, before, r.repo.refs()[base])
	r.server.sendPull(r.repo, r.caller.login, "closed", p)
	return http.StatusOK, object{"sha": p.mergeCommit, "merged": true, "message": "Pull Request successfully merged"}
}

// Review implements forgetest.Host.
func (s *Server) Review(_ testing.TB, repo string, number int, login, commit string, approve bool) int64 {
	defer s.lock()()
	p := s.repos[repo].issue(int64(number))
	review := object{"id": s.next(), "user": userJSON(login), "commit_id": commit, "state": "CHANGES_REQUESTED", "submitted_at": timestamp(time.Now())}
	if approve {
		review["state"] = "APPROVED"
	}
	p.reviews, p.updated = append(p.reviews, review), time.Now()
	s.sendReview(s.repos[repo], login, "submitted", p)
	return s.serial
}

// DismissReview implements forgetest.Host.
func (s *Server) DismissReview(_ testing.TB, repo string, number int, id int64) {
	defer s.lock()()
	p := s.repos[repo].issue(int64(number))
	p.reviews[slices.IndexFunc(p.reviews, func(r object) bool { return r["id"] == id })]["state"] = "DISMISSED"
	s.sendReview(s.repos[repo], forgetest.Owner, "dismissed", p)
}

func (s *Server) sendReview(repo *repository, sender, action string, p *issue) {
	s.deliver(repo, "pull_request_review", s.payload(repo, sender, "pull_request_review", object{"action": action, "pull_request": repo.pullJSON(p)}))
}

// CreateTeam implements forgetest.Host.
func (s *Server) CreateTeam(_ testing.TB, team string, members ...string) {
	defer s.lock()()
	s.teams[team] = members
}
