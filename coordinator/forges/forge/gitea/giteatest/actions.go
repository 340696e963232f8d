package giteatest

import (
	"fmt"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
)

// actionsConfig lets Gitea notice a lost runner in half a minute instead of a quarter of an hour. Its
// queue in memory can take an item for a duplicate forever, and a job would then never follow the job that it needs.
const actionsConfig = `[actions]
ENABLED = true
DEFAULT_ACTIONS_URL = self
ZOMBIE_TASK_TIMEOUT = 30s
[queue.actions_ready_job]
TYPE = level
[cron.stop_zombie_tasks]
SCHEDULE = @every 3s
`

// CreateOrg creates an organization that forgetest.Owner owns, with private repositories that forgetest.Writer can push to.
func (s *Server) CreateOrg(t testing.TB, org string, repos ...string) {
	t.Helper()
	s.Call(t, forgetest.Owner, "POST /orgs", object{"username": org}, nil)
	for _, name := range repos {
		s.Call(t, forgetest.Owner, "POST /orgs/"+org+"/repos", object{"name": name, "private": true}, nil)
		s.Call(t, forgetest.Owner, "PUT /repos/"+org+"/"+name+"/collaborators/"+forgetest.Writer, object{"permission": "write"}, nil)
	}
}

// AddOwner adds an account to the team Owners of an organization.
func (s *Server) AddOwner(t testing.TB, org, login string) {
	t.Helper()
	var teams []struct{ ID int64 }
	s.Call(t, forgetest.Owner, "GET /orgs/"+org+"/teams", nil, &teams)
	s.Call(t, forgetest.Owner, fmt.Sprintf("PUT /teams/%d/members/%s", teams[0].ID, login), nil, nil)
}

// RunnerToken returns a new token of an account, with the scopes that serving an organization's jobs needs.
func (s *Server) RunnerToken(t testing.TB, login string) string {
	t.Helper()
	var token struct{ SHA1 string }
	scopes := []string{"write:repository", "write:issue", "read:user", "write:organization"}
	s.Call(t, login, "POST /users/"+login+"/tokens", object{"name": "runners", "scopes": scopes}, &token)
	return token.SHA1
}

// Job is a job of Gitea Actions.
type Job struct {
	ID                       int64
	Name, Status, Conclusion string
	URL                      string `json:"html_url"`
	Attempt                  int    `json:"run_attempt"`
	RunnerID                 int64  `json:"runner_id"`
}

// Jobs returns the jobs of a repository that have a status, such as completed.
func (s *Server) Jobs(t testing.TB, repo, status string) (all []Job) {
	t.Helper()
	for page := 1; ; page++ {
		var list struct {
			Jobs  []Job
			Total int `json:"total_count"`
		}
		s.Call(t, forgetest.Owner, fmt.Sprintf("GET /repos/%s/actions/jobs?status=%s&limit=50&page=%d", repo, status, page), nil, &list)
		all = append(all, list.Jobs...)
		if len(all) >= list.Total || len(list.Jobs) == 0 {
			return all
		}
	}
}

// CountJobs is the length of Jobs, but costs Gitea less.
func (s *Server) CountJobs(t testing.TB, repo, status string) int {
	t.Helper()
	var list struct {
		Total int `json:"total_count"`
	}
	s.Call(t, forgetest.Owner, fmt.Sprintf("GET /repos/%s/actions/jobs?status=%s&limit=1&page=1", repo, status), nil, &list)
	return list.Total
}

// JobLog returns the log of a job.
func (s *Server) JobLog(t testing.TB, repo string, id int64) string {
	t.Helper()
	return string(s.send(t, forgetest.Owner, fmt.Sprintf("GET /repos/%s/actions/jobs/%d/logs", repo, id), nil))
}

// Runners returns the number of an organization's runners.
func (s *Server) Runners(t testing.TB, org string) int {
	t.Helper()
	var list struct {
		Total int `json:"total_count"`
	}
	s.Call(t, forgetest.Owner, "GET /orgs/"+org+"/actions/runners", nil, &list)
	return list.Total
}

// RegistrationToken returns the token that registers any number of runners for an organization.
func (s *Server) RegistrationToken(t testing.TB, org string) string {
	t.Helper()
	var out struct{ Token string }
	s.Call(t, forgetest.Owner, "POST /orgs/"+org+"/actions/runners/registration-token", nil, &out)
	return out.Token
}

// RemoveOrgHooks deletes the webhooks of an organization, and returns their number.
func (s *Server) RemoveOrgHooks(t testing.TB, org string) int {
	t.Helper()
	hooks := list[struct{ ID int64 }](t, s, "/orgs/"+org+"/hooks?")
	for _, hook := range hooks {
		s.Call(t, forgetest.Owner, fmt.Sprintf("DELETE /orgs/%s/hooks/%d", org, hook.ID), nil, nil)
	}
	return len(hooks)
}
