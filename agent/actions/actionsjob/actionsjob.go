// Package actionsjob is the contract between an agent and the runner of a GitHub Actions job.
package actionsjob

import "github.com/slipway-ci/slipway/shared/ci"

// Verb is the hidden subcommand of the runner. Its only argument is the path of a Job in JSON.
const Verb = "actions-job"

// CanceledFile appears beside the Job's file before the agent signals the runner to stop.
const CanceledFile = "canceled"

// ContainerDir is where a job's `container` has Job.Dir, as on GitHub.
const ContainerDir = "/__w"

// Job is one attempt of a job. Its paths are those inside the step's container.
type Job struct {
	Task    ci.ActionsTask
	Attempt ci.AttemptID
	// Secrets holds the tenant's secrets that the job may read, by upper-case name.
	Secrets map[string]string
	// Token authenticates the job at the job endpoint. IDToken says whether it may request ID tokens there.
	Token   string
	IDToken bool

	// Home is the job's home directory.
	Home string
	// ResultsDir is where the agent finds the job's summary and annotations.
	ResultsDir string
	// Dir is the job's empty work directory. The step's Docker socket translates it in the sources of bind mounts.
	Dir       string
	ReportDir string
	// Socket leads to the job's engine, which is a private one unless HostEngine is set.
	Socket     string
	HostEngine *HostEngine
	// Shells is the result of stepshell.Config.Variable.
	Shells string
	// ToolConditions is the file through which the runner adds to the conditions of the job's tool caches, if it has any.
	ToolConditions string
}

// LoginsVariable names the directory with the job's registry logins in the runner's environment.
const LoginsVariable = "SLIPWAY_REGISTRY_CONFIG"
