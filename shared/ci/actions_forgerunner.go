package ci

import (
	"cmp"
	"strings"
	"time"
)

// This file has the types for the forge's own runners, which execute jobs that the forge has queued.

// The default images of a ServedLabel. Gitea's images come from Docker Hub, so that the image mirror serves them.
const (
	DefaultGitHubRunnerImage = "ghcr.io/actions/actions-runner:latest"
	DefaultGiteaRunnerImage  = "gitea/runner:1.0.8"
	DefaultGiteaJobImage     = "gitea/runner-images:ubuntu-latest"
)

// The values of Forge.Kind.
const (
	ForgeGitHub = "github"
	ForgeGitea  = "gitea"
)

const (
	// RunnerTimeout is GitHub's limit for a job on a self-hosted runner. The forge enforces each job's own timeout.
	RunnerTimeout = 5 * 24 * time.Hour
	// RunnerCredential is the key in Credentials.Secrets of a runner's registration.
	RunnerCredential = "runner"
	// RunnerWorkDir is the directory of the jobs below the home of GitHub's runner, as on GitHub's own machines.
	RunnerWorkDir = "work"
)

// ReasonRunnerIdle is the reason of a runner that was stopped because no job needed it.
const ReasonRunnerIdle Reason = "runner_idle"

// RunnerScope is an organization, or a repository as OWNER/NAME, in lower case.
type RunnerScope string

// IsRepo reports whether the scope is one repository.
func (s RunnerScope) IsRepo() bool { return strings.Contains(string(s), "/") }

// Covers reports whether the runners of the scope get the jobs of a repository, or all jobs of another scope.
func (s RunnerScope) Covers(repo string) bool {
	owner, _, _ := strings.Cut(repo, "/")
	return strings.EqualFold(string(s), repo) || strings.EqualFold(string(s), owner)
}

// LabelKey identifies a ServedLabel.
type LabelKey struct {
	Forge string
	Scope RunnerScope
	Label string
}

// String returns the key as users read it.
func (k LabelKey) String() string { return "label " + k.Label + " of " + string(k.Scope) }

// ServedLabel makes the fleet start runners for the jobs that a forge queues for a label.
type ServedLabel struct {
	Key    LabelKey
	Tenant TenantID
	// Image is where jobs without a container run. RunnerImage has Gitea's runner program; GitHub's is in Image.
	// An empty value is the forge's default.
	Image       string `json:",omitempty"`
	RunnerImage string `json:",omitempty"`
	// Max limits the concurrent runners.
	Max       int
	Queue     string            `json:",omitempty"`
	Tags      map[string]string `json:",omitempty"`
	Resources Resources         `json:",omitzero"`
	// Webhook is the URL to which the forge reports jobs, or empty. WebhookStale is as in Repo.
	Webhook      string `json:",omitempty"`
	WebhookStale bool   `json:",omitempty"`
}

// Images returns the image of the runner program on a kind of forge, and the image of the jobs.
func (l *ServedLabel) Images(kind string) (runner, job string) {
	if kind == ForgeGitea {
		return cmp.Or(l.RunnerImage, DefaultGiteaRunnerImage), cmp.Or(l.Image, DefaultGiteaJobImage)
	}
	image := cmp.Or(l.Image, DefaultGitHubRunnerImage)
	return image, image
}

// Workflow returns the workflow of the label's runners. Its one step has no retry rules, because the forge decides
// whether a job runs again.
func (l *ServedLabel) Workflow(kind string) *Workflow {
	runnerImage, jobImage := l.Images(kind)
	signal := "SIGTERM" // GitHub's runner cancels its job
	if kind == ForgeGitea {
		signal = "SIGKILL" // Gitea's runner would report its job as passed
	}
	return &Workflow{
		Version: 1, Name: "runner-" + l.Key.Label, Description: "Runs one job for the " + l.Key.String(),
		Steps: []Step{{
			ID: "runner", Image: runnerImage, Executor: ExecutorDocker, Pull: PullIfNotPresent, Network: NetworkBridge,
			Docker: DockerPrivate, PrivateEngine: true, Checkout: Checkout{Disabled: true}, Completion: CompletionExit,
			Queue: cmp.Or(l.Queue, "default"), Tags: l.Tags, Resources: l.Resources,
			Timeout: RunnerTimeout, CancelSignal: signal, CancelGrace: time.Minute,
			NoManualRetry: "a runner takes one job; run the job again on the forge",
			ForgeRunner:   &ForgeRunnerStep{Key: l.Key, Kind: kind, JobImage: jobImage},
		}},
	}
}

// ForgeRunnerStep makes a step start the forge's runner program, which is in the step's image.
type ForgeRunnerStep struct {
	Key      LabelKey
	Kind     string // of the forge
	JobImage string
}

// HasJobMachine reports whether the step's container has the directories of a machine for Actions jobs.
func (s *Step) HasJobMachine() bool { return s.Actions != nil || s.ForgeRunner != nil }

// RunsJobItself reports whether an Actions job's scripts run in the step's container, which then needs its engine's ports on localhost.
func (s *Step) RunsJobItself() bool {
	return s.Actions != nil || (s.ForgeRunner != nil && s.ForgeRunner.Kind != ForgeGitea)
}

// ForgeRunner returns the runner that the run starts, or nil.
func (r *Run) ForgeRunner() *ForgeRunnerStep {
	if r.Workflow == nil || len(r.Workflow.Steps) != 1 {
		return nil
	}
	return r.Workflow.Steps[0].ForgeRunner
}

// ForgeJob is the job that a forge has given to a runner.
type ForgeJob struct {
	ID   int64
	Repo string // OWNER/NAME
	Name string
	URL  string
}
