package forge

import (
	"context"
	"errors"

	"github.com/slipway-ci/slipway/shared/ci"
)

// ErrBusy means that a runner cannot be removed, because it has a job.
var ErrBusy = errors.New("the runner has a job")

// RunnerHost queues Actions jobs for self-hosted runners. GitHub and Gitea implement it.
type RunnerHost interface {
	// CheckRunnerAccess returns ErrDenied, naming what is missing, unless Slipway can read the scope's jobs and register runners.
	CheckRunnerAccess(ctx context.Context, scope ci.RunnerScope) error
	// VerifyRunnerAdmin returns ErrDenied unless token, a caller's own, may manage the scope's runners.
	VerifyRunnerAdmin(ctx context.Context, scope ci.RunnerScope, token string) error
	// InstallJobWebhook makes the forge report the scope's jobs to url. The scope's other webhooks must have other URLs.
	InstallJobWebhook(ctx context.Context, scope ci.RunnerScope, url, secret string) error
	// RemoveJobWebhook is RemoveWebhook for that webhook.
	RemoveJobWebhook(ctx context.Context, scope ci.RunnerScope, url string) error

	// JobQueues divides a scope into the parts whose jobs the forge can list.
	JobQueues(ctx context.Context, scope ci.RunnerScope) ([]ci.RunnerScope, error)
	// ActiveJobs lists the queued and running jobs of one part.
	ActiveJobs(ctx context.Context, queue ci.RunnerScope) ([]Job, error)
	// Job returns a job in any state.
	Job(ctx context.Context, repo string, id int64) (Job, error)

	// RegisterRunner registers a runner that has only this label and takes one job. It returns the credential in the
	// form that the forge's runner program reads. A forge may refuse a name that exists with ErrInvalid.
	RegisterRunner(ctx context.Context, scope ci.RunnerScope, name, label string) (_ Runner, credential string, _ error)
	// Runners lists the scope's runners. The forge removes a registered runner after its job.
	Runners(ctx context.Context, scope ci.RunnerScope) ([]Runner, error)
	// RemoveRunner removes a runner, if it exists. It returns ErrBusy for a runner that has a job.
	RemoveRunner(ctx context.Context, scope ci.RunnerScope, id int64) error
}

// Runner is a registration of a self-hosted runner.
type Runner struct {
	ID   int64
	Name string
}

// JobState is the state of a Job.
type JobState int

// The states of a job.
const (
	// JobInactive has finished, or waits for other jobs or for an approval.
	JobInactive JobState = iota
	JobQueued
	JobRunning
)

// JobStateOf converts a job's status, which both forges spell alike.
func JobStateOf(status string) JobState {
	switch status {
	case "queued":
		return JobQueued
	case "in_progress":
		return JobRunning
	}
	return JobInactive
}

// Job is a job of an Actions workflow that the forge runs itself.
type Job struct {
	ci.ForgeJob
	State JobState
	// Canceled is true for a job that has ended because it was canceled.
	Canceled bool
	// Labels are those of runs-on. They are in lower case if the forge ignores their case.
	Labels []string
	// Runner has taken the job. Gitea forgets its name when it removes the runner.
	Runner Runner
}

// RanOn reports whether the job was given to a runner. Names come first, because GitHub numbers the runners of each scope separately.
func (j Job) RanOn(r Runner) bool {
	if j.Runner.Name != "" {
		return j.Runner.Name == r.Name
	}
	return j.Runner.ID != 0 && j.Runner.ID == r.ID
}
