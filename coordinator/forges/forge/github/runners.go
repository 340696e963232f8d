package github

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	gh "github.com/google/go-github/v94/github"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/hosted"
	"github.com/slipway-ci/slipway/shared/ci"
)

var _ forge.RunnerHost = (*client)(nil)

const (
	jobEvent = "workflow_job"
	// defaultRunnerGroup is the group that every organization and repository has.
	defaultRunnerGroup = 1
)

// unfinishedRuns are the statuses of a run that can have a queued or running job. A run is waiting while any of its jobs needs an approval.
var unfinishedRuns = []string{"queued", "in_progress", "waiting"}

// callScope is call for an organization or a repository. The target of an organization has no name.
func callScope[T any](ctx context.Context, c *client, scope ci.RunnerScope, do func(target) (T, *gh.Response, error)) (T, error) {
	owner, name, _ := strings.Cut(string(scope), "/")
	return callOn(ctx, c, owner, name, do)
}

// listScope is list for an organization or a repository.
func listScope[T any](ctx context.Context, c *client, scope ci.RunnerScope, do func(target, gh.ListOptions) ([]T, *gh.Response, error)) ([]T, error) {
	owner, name, _ := strings.Cut(string(scope), "/")
	return listOn(ctx, c, owner, name, do)
}

// CheckRunnerAccess reads an App's permissions. GitHub does not say what a token may do, so a token is tried.
func (c *client) CheckRunnerAccess(ctx context.Context, scope ci.RunnerScope) error {
	runners := "write access to the organization's Self-hosted runners"
	if scope.IsRepo() {
		runners = "write access to Administration"
	}
	if c.app == nil {
		return c.checkRunnerToken(ctx, scope, runners)
	}
	owner, name, _ := strings.Cut(string(scope), "/")
	found, err := c.app.find(ctx, owner, name)
	if err != nil {
		return err
	}
	permissions := found.GetPermissions()
	granted := permissions.GetOrganizationSelfHostedRunners()
	if scope.IsRepo() {
		granted = permissions.GetAdministration()
	}
	var missing []string
	if granted != "write" {
		missing = append(missing, runners)
	}
	if permissions.GetActions() == "" {
		missing = append(missing, "read access to Actions")
	}
	return appLacks(owner, missing)
}

func (c *client) checkRunnerToken(ctx context.Context, scope ci.RunnerScope, runners string) error {
	lacks := func(err error, permission string) error {
		if errors.Is(err, forge.ErrDenied) || errors.Is(err, forge.ErrNotFound) {
			return fmt.Errorf("%w: Slipway's token lacks %s, or cannot see %s", forge.ErrDenied, permission, scope)
		}
		return err
	}
	// Creating a registration token needs the same permission as creating a runner, and changes nothing.
	_, err := callScope(ctx, c, scope, func(t target) (*gh.RegistrationToken, *gh.Response, error) {
		if t.name == "" {
			return t.Actions.CreateOrganizationRegistrationToken(ctx, t.owner)
		}
		return t.Actions.CreateRegistrationToken(ctx, t.owner, t.name)
	})
	if err != nil {
		return lacks(err, runners)
	}
	queues, err := c.JobQueues(ctx, scope)
	if err == nil && len(queues) > 0 {
		_, err = c.runs(ctx, queues[0], "queued")
	}
	return lacks(err, "read access to Actions")
}

func (c *client) VerifyRunnerAdmin(ctx context.Context, scope ci.RunnerScope, token string) error {
	api, err := c.endpoint.withToken(hosted.StaticToken(token))
	if err != nil {
		return err
	}
	owner, name, _ := strings.Cut(string(scope), "/")
	_, _, err = listRunners(ctx, target{api, owner, name}, gh.ListOptions{PerPage: 1})
	if errors.Is(err, forge.ErrNotFound) {
		return forge.ErrDenied
	}
	return hosted.Classify(err)
}

func (c *client) InstallJobWebhook(ctx context.Context, scope ci.RunnerScope, url, secret string) error {
	owner, name, _ := strings.Cut(string(scope), "/")
	if c.app == nil {
		return c.installHook(ctx, owner, name, []string{jobEvent}, url, secret)
	}
	found, err := c.app.find(ctx, owner, name)
	if err != nil {
		return err
	}
	if !slices.Contains(found.GetEvents(), jobEvent) {
		return appLacks(owner, []string{"the event " + jobEvent})
	}
	return c.app.configureHook(ctx, url, secret)
}

func (c *client) RemoveJobWebhook(ctx context.Context, scope ci.RunnerScope, url string) error {
	owner, name, _ := strings.Cut(string(scope), "/")
	return c.removeHooks(ctx, owner, name, url)
}

// JobQueues returns an organization's repositories, because GitHub lists jobs only by repository.
func (c *client) JobQueues(ctx context.Context, scope ci.RunnerScope) (queues []ci.RunnerScope, _ error) {
	if scope.IsRepo() {
		return []ci.RunnerScope{scope}, nil
	}
	repos, err := listScope(ctx, c, scope, func(t target, page gh.ListOptions) ([]*gh.Repository, *gh.Response, error) {
		if c.app == nil {
			return t.Repositories.ListByOrg(ctx, t.owner, &gh.RepositoryListByOrgOptions{ListOptions: page})
		}
		found, resp, err := t.Apps.ListRepos(ctx, &page)
		return found.GetRepositories(), resp, err
	})
	for _, r := range repos {
		if !r.GetArchived() {
			queues = append(queues, ci.RunnerScope(strings.ToLower(r.GetFullName())))
		}
	}
	return queues, err
}

func (c *client) runs(ctx context.Context, repo ci.RunnerScope, status string) ([]*gh.WorkflowRun, error) {
	return listScope(ctx, c, repo, func(t target, page gh.ListOptions) ([]*gh.WorkflowRun, *gh.Response, error) {
		opts := &gh.ListWorkflowRunsOptions{Status: status, ExcludePullRequests: true, ListOptions: page}
		found, resp, err := t.Actions.ListRepositoryWorkflowRuns(ctx, t.owner, t.name, opts)
		return found.GetWorkflowRuns(), resp, err
	})
}

func (c *client) ActiveJobs(ctx context.Context, queue ci.RunnerScope) (jobs []forge.Job, _ error) {
	var runs []*gh.WorkflowRun
	for _, status := range unfinishedRuns {
		found, err := c.runs(ctx, queue, status)
		if err != nil {
			return nil, err
		}
		runs = append(runs, found...)
	}
	for _, run := range hosted.SortedBy(runs, (*gh.WorkflowRun).GetID) {
		found, err := listScope(ctx, c, queue, func(t target, page gh.ListOptions) ([]*gh.WorkflowJob, *gh.Response, error) {
			found, resp, err := t.Actions.ListWorkflowJobs(ctx, t.owner, t.name, run.GetID(), &gh.ListWorkflowJobsOptions{ListOptions: page})
			return found.GetJobs(), resp, err
		})
		if err != nil && !errors.Is(err, forge.ErrNotFound) { // a user can delete a run
			return nil, err
		}
		for _, j := range found {
			job := convertJob(string(queue), j)
			if job.State != forge.JobInactive {
				jobs = append(jobs, job)
			}
		}
	}
	return jobs, nil
}

func (c *client) Job(ctx context.Context, repo string, id int64) (forge.Job, error) {
	j, err := call(ctx, c, repo, func(t target) (*gh.WorkflowJob, *gh.Response, error) {
		return t.Actions.GetWorkflowJobByID(ctx, t.owner, t.name, id)
	})
	return convertJob(strings.ToLower(repo), j), err
}

func convertJob(repo string, j *gh.WorkflowJob) forge.Job {
	job := forge.Job{
		ForgeJob: ci.ForgeJob{ID: j.GetID(), Repo: repo, Name: j.GetName(), URL: j.GetHTMLURL()},
		State:    forge.JobStateOf(j.GetStatus()), Runner: forge.Runner{ID: j.GetRunnerID(), Name: j.GetRunnerName()},
		Canceled: j.GetConclusion() == "cancelled",
	}
	for _, label := range j.GetLabels() {
		job.Labels = append(job.Labels, strings.ToLower(label))
	}
	// A job without labels names only a runner group, and no runner of the default group is meant for it.
	if len(job.Labels) == 0 {
		job.State = forge.JobInactive
	}
	return job
}

// RegisterRunner returns a just-in-time configuration.
func (c *client) RegisterRunner(ctx context.Context, scope ci.RunnerScope, name, label string) (forge.Runner, string, error) {
	req := gh.CreateJITConfigRequest{Name: name, RunnerGroupID: defaultRunnerGroup, Labels: []string{label}, WorkFolder: new(ci.RunnerWorkDir)}
	config, err := callScope(ctx, c, scope, func(t target) (*gh.JITRunnerConfig, *gh.Response, error) {
		if t.name == "" {
			return t.Actions.CreateOrgJITConfig(ctx, t.owner, req)
		}
		return t.Actions.CreateRepoJITConfig(ctx, t.owner, t.name, req)
	})
	return forge.Runner{ID: config.GetRunner().GetID(), Name: name}, config.GetEncodedJITConfig(), err
}

func listRunners(ctx context.Context, t target, page gh.ListOptions) (*gh.Runners, *gh.Response, error) {
	opts := &gh.ListRunnersOptions{ListOptions: page}
	if t.name == "" {
		return t.Actions.ListOrganizationRunners(ctx, t.owner, opts)
	}
	return t.Actions.ListRunners(ctx, t.owner, t.name, opts)
}

func (c *client) Runners(ctx context.Context, scope ci.RunnerScope) (runners []forge.Runner, _ error) {
	found, err := listScope(ctx, c, scope, func(t target, page gh.ListOptions) ([]*gh.Runner, *gh.Response, error) {
		found, resp, err := listRunners(ctx, t, page)
		return found.GetRunners(), resp, err
	})
	for _, r := range found {
		runners = append(runners, forge.Runner{ID: r.GetID(), Name: r.GetName()})
	}
	return runners, err
}

func (c *client) RemoveRunner(ctx context.Context, scope ci.RunnerScope, id int64) error {
	_, err := callScope(ctx, c, scope, func(t target) (_ any, resp *gh.Response, err error) {
		if t.name == "" {
			resp, err = t.Actions.RemoveOrganizationRunner(ctx, t.owner, id)
		} else {
			resp, err = t.Actions.RemoveRunner(ctx, t.owner, t.name, id)
		}
		return nil, resp, err
	})
	switch {
	case hosted.StatusCode(err) == http.StatusUnprocessableEntity:
		return forge.ErrBusy
	case errors.Is(err, forge.ErrNotFound):
		return nil
	}
	return err
}
