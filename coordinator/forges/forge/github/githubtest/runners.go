package githubtest

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
)

// RunnerPath is where a test's runner program posts its just-in-time configuration, in place of GitHub's unpublished
// protocol. Below it, take returns the script of a job or the status 204, and finish ends that job.
const RunnerPath = "/_runner/"

const orgPath = "/orgs/{org}"

// runnerRoutes treat forgetest.Owner as an organization.
var runnerRoutes = []route{
	newRoute("GET "+orgPath+"/installation", none, getOrgInstallation),
	newRoute("GET /installation/repositories", none, listInstallationRepos),
	newRoute("GET "+orgPath+"/repos", none, orgAdmin(listOrgRepos)),
	newRoute("GET "+orgPath+"/hooks", none, orgAdmin(listHooks)),
	newRoute("POST "+orgPath+"/hooks", none, orgAdmin(createHook)),
	newRoute("PATCH "+orgPath+"/hooks/{hook_id}", none, orgAdmin(editHook)),
	newRoute("DELETE "+orgPath+"/hooks/{hook_id}", none, orgAdmin(deleteHook)),
	newRoute("GET "+orgPath+"/actions/runners", none, orgAdmin(listRunners)),
	newRoute("POST "+orgPath+"/actions/runners/registration-token", none, orgAdmin(createRegistrationToken)),
	newRoute("POST "+orgPath+"/actions/runners/generate-jitconfig", none, orgAdmin(generateConfig)),
	newRoute("DELETE "+orgPath+"/actions/runners/{runner_id}", none, orgAdmin(deleteRunner)),
	newRoute("GET "+repoPath+"/actions/runners", read, repoAdmin(listRunners)),
	newRoute("POST "+repoPath+"/actions/runners/registration-token", read, repoAdmin(createRegistrationToken)),
	newRoute("POST "+repoPath+"/actions/runners/generate-jitconfig", read, repoAdmin(generateConfig)),
	newRoute("DELETE "+repoPath+"/actions/runners/{runner_id}", read, repoAdmin(deleteRunner)),
	newRoute("GET "+repoPath+"/actions/runs", read, listRuns),
	newRoute("GET "+repoPath+"/actions/runs/{run_id}/jobs", read, listRunJobs),
	newRoute("GET "+repoPath+"/actions/jobs/{job_id}", read, getJob),
}

// Job is a job of a workflow run that has no other jobs.
type Job struct {
	ID     int64
	Labels []string
	Script string
	// Status is queued, in_progress or completed. Runner names the runner that has taken the job.
	Status, Runner string

	repo     *repository
	runnerID int64
}

type runner struct {
	id           int64
	name, config string
	labels       []string
	job          *Job
}

// GrantRunners gives the App the permissions and the event that self-hosted runners need.
func (s *Server) GrantRunners() {
	defer s.lock()()
	maps.Copy(s.appPermissions, object{"actions": "read", "administration": "write", "organization_self_hosted_runners": "write"})
	s.appEvents = append(s.appEvents, "workflow_job")
}

// QueueJob starts a workflow run with one job, and returns the job's ID.
func (s *Server) QueueJob(repo, script string, labels ...string) int64 {
	defer s.lock()()
	j := &Job{ID: s.next(), Labels: labels, Script: script, repo: s.repos[repo]}
	j.repo.jobs = append(j.repo.jobs, j)
	s.setStatus(j, "queued")
	return j.ID
}

// Jobs returns the jobs of a repository.
func (s *Server) Jobs(repo string) (jobs []Job) {
	defer s.lock()()
	for _, j := range s.repos[repo].jobs {
		jobs = append(jobs, *j)
	}
	return jobs
}

// Runners returns the names of all registered runners.
func (s *Server) Runners() (names []string) {
	defer s.lock()()
	for _, scope := range s.runnerScopes() {
		for _, r := range scope.runners {
			names = append(names, r.name)
		}
	}
	return names
}

func (s *Server) runnerScopes() []*repository {
	return append(slices.Collect(maps.Values(s.repos)), s.org)
}

// TakeJob gives the oldest job that it can run to the runner with a configuration. It returns nil if there is none.
func (s *Server) TakeJob(config string) *Job {
	defer s.lock()()
	return s.takeJob(config)
}

func (s *Server) findRunner(config string) (scope *repository, _ *runner) {
	for _, scope := range s.runnerScopes() {
		i := slices.IndexFunc(scope.runners, func(r *runner) bool { return r.config == config })
		if i >= 0 {
			return scope, scope.runners[i]
		}
	}
	return nil, nil
}

func (s *Server) takeJob(config string) *Job {
	scope, r := s.findRunner(config)
	if r == nil || r.job != nil {
		return nil
	}
	for _, repo := range s.repos {
		for _, j := range repo.jobs {
			lacksLabel := slices.ContainsFunc(j.Labels, func(label string) bool { return !slices.Contains(r.labels, strings.ToLower(label)) })
			inScope := scope == s.org || scope == repo
			if j.Status == "queued" && inScope && !lacksLabel && (r.job == nil || j.ID < r.job.ID) {
				r.job = j
			}
		}
	}
	if r.job == nil {
		return nil
	}
	r.job.Runner, r.job.runnerID = r.name, r.id
	s.setStatus(r.job, "in_progress")
	return new(*r.job)
}

// FinishJob completes the job of the runner with a configuration, and removes the runner.
func (s *Server) FinishJob(config string) {
	defer s.lock()()
	s.finishJob(config)
}

func (s *Server) finishJob(config string) {
	scope, r := s.findRunner(config)
	if r != nil && r.job != nil {
		s.setStatus(r.job, "completed")
		scope.runners = slices.DeleteFunc(scope.runners, func(other *runner) bool { return other == r })
	}
}

func (s *Server) setStatus(j *Job, status string) {
	j.Status = status
	fields := object{"action": status, "workflow_job": object{"id": j.ID, "status": status, "labels": j.Labels}}
	s.deliver(j.repo, "workflow_job", s.payload(j.repo, forgetest.Writer, "workflow_job", fields))
}

func (s *Server) serveRunner(w http.ResponseWriter, verb, config string) {
	if verb == "finish" {
		s.finishJob(config)
		return
	}
	j := s.takeJob(config)
	if j == nil {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	_, _ = io.WriteString(w, j.Script)
}

// orgAdmin passes the organization to a handler in place of a repository.
func orgAdmin(handle func(*request) (int, any)) func(*request) (int, any) {
	return func(r *request) (int, any) {
		allowed := r.caller.login == forgetest.Owner || r.caller.login == forgetest.BotLogin
		if r.caller.installation {
			allowed = r.caller.only == "" && r.server.appPermissions["organization_self_hosted_runners"] != nil
		}
		if r.params["org"] != forgetest.Owner {
			return notFound()
		}
		if !allowed {
			return failure(http.StatusForbidden, "You must be an org admin or have the runners and runner groups fine-grained permission.")
		}
		r.repo = r.server.org
		return handle(r)
	}
}

func repoAdmin(handle func(*request) (int, any)) func(*request) (int, any) {
	return func(r *request) (int, any) {
		granted := r.caller.installation && r.server.appPermissions["administration"] != nil
		if !granted && r.repo.permission(r.caller) < admin {
			return failure(http.StatusForbidden, "You must have repository admin permissions or have the repository runners fine-grained permission.")
		}
		return handle(r)
	}
}

func getOrgInstallation(r *request) (int, any) {
	if r.params["org"] != forgetest.Owner {
		return notFound()
	}
	return http.StatusOK, r.server.installationJSON()
}

func visibleRepos(r *request) (repos []object) {
	for _, name := range slices.Sorted(maps.Keys(r.server.repos)) {
		repo := r.server.repos[name]
		if strings.HasPrefix(name, forgetest.Owner+"/") && repo.permission(r.caller) > none {
			repos = append(repos, repo.json())
		}
	}
	return repos
}

func listInstallationRepos(r *request) (int, any) {
	repos := visibleRepos(r)
	return http.StatusOK, object{"total_count": len(repos), "repositories": page(r, repos)}
}

func listOrgRepos(r *request) (int, any) { return http.StatusOK, page(r, visibleRepos(r)) }

func (r *runner) json() object {
	labels := mapped(r.labels, func(name string) object { return object{"name": name} })
	return object{"id": r.id, "name": r.name, "os": "unknown", "status": "offline", "busy": r.job != nil, "labels": labels}
}

func listRunners(r *request) (int, any) {
	return http.StatusOK, object{"total_count": len(r.repo.runners), "runners": page(r, mapped(r.repo.runners, (*runner).json))}
}

func createRegistrationToken(*request) (int, any) {
	return http.StatusCreated, object{"token": rand.Text(), "expires_at": timestamp(time.Now().Add(time.Hour))}
}

func generateConfig(r *request) (int, any) {
	name := text(r.body, "name")
	if len(name) > 64 {
		return invalid("Name must be 64 characters or less")
	}
	if slices.ContainsFunc(r.repo.runners, func(other *runner) bool { return other.name == name }) {
		return failure(http.StatusConflict, "Already exists - A runner with the name "+name+" already exists.")
	}
	r.repo.lastRunner++ // each scope numbers its own
	created := &runner{id: r.repo.lastRunner, name: name, config: base64.StdEncoding.EncodeToString([]byte(rand.Text()))}
	labels, _ := r.body["labels"].([]any)
	for _, label := range labels {
		created.labels = append(created.labels, fmt.Sprint(label))
	}
	r.repo.runners = append(r.repo.runners, created)
	return http.StatusCreated, object{"runner": created.json(), "encoded_jit_config": created.config}
}

func deleteRunner(r *request) (int, any) {
	i := slices.IndexFunc(r.repo.runners, func(other *runner) bool { return other.id == r.number("runner_id") })
	switch {
	case i < 0:
		return notFound()
	case r.repo.runners[i].job != nil:
		return invalid("Bad request - Runner " + r.repo.runners[i].name + " is still running a job")
	}
	r.repo.runners = slices.Delete(r.repo.runners, i, i+1)
	return http.StatusNoContent, nil
}

// listRuns gives a run the ID and the status of its job.
func listRuns(r *request) (int, any) {
	runs := mapped(r.repo.jobs, func(j *Job) object {
		if j.Status != r.URL.Query().Get("status") {
			return nil
		}
		return object{"id": j.ID, "status": j.Status}
	})
	return http.StatusOK, object{"total_count": len(runs), "workflow_runs": page(r, runs)}
}

func (j *Job) json() object {
	job := object{
		"id": j.ID, "run_id": j.ID, "name": fmt.Sprint("job ", j.ID), "status": j.Status, "labels": j.Labels, "runner_id": nil, "runner_name": nil,
		"html_url": fmt.Sprintf("%s/actions/runs/%d/job/%[2]d", j.repo.url, j.ID),
	}
	if j.Runner != "" {
		job["runner_id"], job["runner_name"] = j.runnerID, j.Runner
	}
	return job
}

func (r *repository) job(id int64) *Job {
	if i := slices.IndexFunc(r.jobs, func(j *Job) bool { return j.ID == id }); i >= 0 {
		return r.jobs[i]
	}
	return nil
}

func listRunJobs(r *request) (int, any) {
	if j := r.repo.job(r.number("run_id")); j != nil {
		return http.StatusOK, object{"total_count": 1, "jobs": page(r, []object{j.json()})}
	}
	return notFound()
}

func getJob(r *request) (int, any) {
	if j := r.repo.job(r.number("job_id")); j != nil {
		return http.StatusOK, j.json()
	}
	return notFound()
}
