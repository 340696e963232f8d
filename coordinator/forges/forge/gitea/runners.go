package gitea

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/hosted"
	"github.com/slipway-ci/slipway/shared/ci"
)

var _ forge.RunnerHost = (*client)(nil)

// scopePath returns the path of an organization or a repository in the API.
func scopePath(scope ci.RunnerScope) string {
	if scope.IsRepo() {
		return "/repos/" + string(scope)
	}
	return "/orgs/" + string(scope)
}

func (c *client) CheckRunnerAccess(ctx context.Context, scope ci.RunnerScope) error {
	_, err := c.registrationToken(ctx, scope)
	tokenScope := "write:organization"
	if scope.IsRepo() {
		tokenScope = "write:repository"
	}
	status, _ := errors.AsType[*hosted.StatusError](err)
	switch code := hosted.StatusCode(err); {
	case code == http.StatusForbidden && strings.Contains(status.Message, "scope"):
		return fmt.Errorf("%w: Slipway's token lacks the scope %s; create a token with it, and pass that to `slipway forge add`", forge.ErrDenied, tokenScope)
	case code == http.StatusForbidden:
		return fmt.Errorf("%w: only an owner of %s may register runners; add Slipway's account to the organization's team Owners", forge.ErrDenied, scope)
	case code == http.StatusNotFound:
		return fmt.Errorf("%s: %w; check the URL, and that Slipway's account is an owner there. A user's own account is no organization", scope, forge.ErrNotFound)
	case err != nil:
		return err
	}
	_, err = c.api.send(ctx, http.MethodGet, scopePath(scope)+"/actions/jobs?status=queued&limit=1&page=1", nil, nil)
	if errors.Is(err, forge.ErrNotFound) {
		return fmt.Errorf("%w: the server does not list jobs, which needs Gitea 1.25 or later", forge.ErrInvalid)
	}
	return err
}

func (c *client) VerifyRunnerAdmin(ctx context.Context, scope ci.RunnerScope, token string) error {
	_, err := newAPI(c.url, c.network, token).send(ctx, http.MethodGet, scopePath(scope)+"/actions/runners?limit=1&page=1", nil, nil)
	if errors.Is(err, forge.ErrNotFound) {
		return forge.ErrDenied
	}
	return err
}

func (c *client) InstallJobWebhook(ctx context.Context, scope ci.RunnerScope, url, secret string) error {
	return c.installHook(ctx, scopePath(scope), []string{jobEvent}, url, secret)
}

func (c *client) RemoveJobWebhook(ctx context.Context, scope ci.RunnerScope, url string) error {
	return c.removeHooks(ctx, scopePath(scope), url, func(int64) bool { return true })
}

func (c *client) JobQueues(_ context.Context, scope ci.RunnerScope) ([]ci.RunnerScope, error) {
	return []ci.RunnerScope{scope}, nil
}

type workflowJob struct {
	ID           int64
	Name, Status string
	Conclusion   string
	Labels       []string
	URL          string
	HTMLURL      string `json:"html_url"`
	RunnerID     int64  `json:"runner_id"`
	RunnerName   string `json:"runner_name"`
}

func (j workflowJob) convert() forge.Job {
	// Only the job's own address names its repository.
	_, path, _ := strings.Cut(j.URL, "/api/v1/repos/")
	repo := strings.TrimSuffix(path, fmt.Sprint("/actions/jobs/", j.ID))
	return forge.Job{
		ForgeJob: ci.ForgeJob{ID: j.ID, Repo: repo, Name: j.Name, URL: j.HTMLURL},
		State:    forge.JobStateOf(j.Status), Labels: j.Labels, Runner: forge.Runner{ID: j.RunnerID, Name: j.RunnerName},
		Canceled: j.Conclusion == "cancelled",
	}
}

// actionsPage is a page of jobs or of runners.
type actionsPage struct {
	Jobs    []workflowJob
	Runners []forge.Runner
	Total   int `json:"total_count"`
}

// listActions reads all pages of a path that ends with a query.
func listActions[T any](ctx context.Context, a api, path string, items func(actionsPage) []T) ([]T, error) {
	seen := 0
	return hosted.Pages(func(number int) ([]T, bool, error) {
		var page actionsPage
		_, err := a.send(ctx, http.MethodGet, fmt.Sprint(path, "limit=100&page=", number), nil, &page)
		seen += len(items(page))
		return items(page), seen < page.Total, err
	})
}

func (c *client) listJobs(ctx context.Context, scope ci.RunnerScope, query string) ([]workflowJob, error) {
	return listActions(ctx, c.api, scopePath(scope)+"/actions/jobs?"+query+"&", func(p actionsPage) []workflowJob { return p.Jobs })
}

func (c *client) ActiveJobs(ctx context.Context, queue ci.RunnerScope) (jobs []forge.Job, _ error) {
	found, err := c.listJobs(ctx, queue, "status=queued&status=in_progress")
	for _, j := range found {
		jobs = append(jobs, j.convert())
	}
	return jobs, err
}

func (c *client) Job(ctx context.Context, repo string, id int64) (forge.Job, error) {
	j, err := get[workflowJob](ctx, c.api, repo, fmt.Sprint("/actions/jobs/", id))
	return j.convert(), err
}

// registrationToken returns the scope's token, which can register any number of runners.
func (c *client) registrationToken(ctx context.Context, scope ci.RunnerScope) (string, error) {
	var out struct{ Token string }
	_, err := c.api.send(ctx, http.MethodPost, scopePath(scope)+"/actions/runners/registration-token", nil, &out)
	return out.Token, err
}

// RegisterRunner makes the call of `gitea-runner register --ephemeral`, and returns the file that the command writes.
func (c *client) RegisterRunner(ctx context.Context, scope ci.RunnerScope, name, label string) (forge.Runner, string, error) {
	token, err := c.registrationToken(ctx, scope)
	if err != nil {
		return forge.Runner{}, "", err
	}
	var out struct {
		Runner struct {
			ID          int64 `json:",string"`
			UUID, Token string
			Ephemeral   bool
		}
	}
	runnerAPI := api{c.url + "/api/actions", c.api.client}
	_, err = runnerAPI.send(ctx, http.MethodPost, "/runner.v1.RunnerService/Register",
		map[string]any{"name": name, "token": token, "labels": []string{label}, "ephemeral": true}, &out)
	if err != nil {
		return forge.Runner{}, "", err
	}
	r := out.Runner
	if !r.Ephemeral { // a job could keep the credential, and take later jobs with their secrets
		return forge.Runner{}, "", fmt.Errorf("%w: the server does not limit a runner to one job, which needs Gitea 1.25 or later", forge.ErrInvalid)
	}
	file, _ := json.Marshal(map[string]any{ // plain data cannot fail
		"id": r.ID, "uuid": r.UUID, "token": r.Token, "name": name, "address": c.url, "ephemeral": true,
	})
	return forge.Runner{ID: r.ID, Name: name}, string(file), nil
}

func (c *client) Runners(ctx context.Context, scope ci.RunnerScope) ([]forge.Runner, error) {
	return listActions(ctx, c.api, scopePath(scope)+"/actions/runners?", func(p actionsPage) []forge.Runner { return p.Runners })
}

// RemoveRunner first looks for the runner's job, because Gitea also removes a runner that has a job.
func (c *client) RemoveRunner(ctx context.Context, scope ci.RunnerScope, id int64) error {
	running, err := c.listJobs(ctx, scope, "status=in_progress")
	if err != nil {
		return err
	}
	if slices.ContainsFunc(running, func(j workflowJob) bool { return j.RunnerID == id }) {
		return forge.ErrBusy
	}
	_, err = c.api.send(ctx, http.MethodDelete, fmt.Sprint(scopePath(scope), "/actions/runners/", id), nil, nil)
	if errors.Is(err, forge.ErrNotFound) {
		return nil
	}
	return err
}
