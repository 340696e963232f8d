package service

import (
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// KeptJobRuns is how many finished runs a job's history has.
	KeptJobRuns = 50
	// MaxOneOffs is how many one-off commands a service can run concurrently in an environment.
	MaxOneOffs = 10
)

// Job is the state of one job of a service in an environment. The job OneOff holds the one-off commands.
type Job struct {
	Key  Key
	Name string
	// Schedule is the schedule and time zone that Cursor belongs to.
	Schedule string `json:",omitempty"`
	// Cursor is the time up to which every tick has been handled. It never goes back.
	Cursor time.Time `json:",omitzero"`
	// Next is the first tick after Cursor. It is zero while the job is not scheduled.
	Next time.Time `json:",omitzero"`
	Runs []JobRun  `json:",omitempty"` // newest first
}

// NextNumber returns the number of the job's next run.
func (j *Job) NextNumber() int {
	if len(j.Runs) == 0 {
		return 1
	}
	return j.Runs[0].Number + 1
}

// Run returns the run with a number, or nil.
func (j *Job) Run(number int) *JobRun {
	if i := slices.IndexFunc(j.Runs, func(r JobRun) bool { return r.Number == number }); i >= 0 {
		return &j.Runs[i]
	}
	return nil
}

// Active returns the runs that have not finished. Only OneOff can have several.
func (j *Job) Active() (runs []JobRun) {
	for _, r := range j.Runs {
		if !r.State.Terminal() {
			runs = append(runs, r)
		}
	}
	return runs
}

// JobState is the progress or the outcome of a job's run.
type JobState string

// The states of a run.
const (
	// JobPending: the run waits for a host or for its image.
	JobPending   JobState = "pending"
	JobRunning   JobState = "running"
	JobSucceeded JobState = "succeeded"
	JobFailed    JobState = "failed"
	JobTimedOut  JobState = "timed_out"
	JobCanceled  JobState = "canceled"
	// JobLost: the host never reported the outcome.
	JobLost JobState = "lost"
)

// Terminal reports whether the run has finished.
func (s JobState) Terminal() bool { return s != JobPending && s != JobRunning }

// Failing reports whether the run has finished with an outcome that needs attention.
func (s JobState) Failing() bool { return s == JobFailed || s == JobTimedOut || s == JobLost }

// JobRun is one run of a job, or one one-off command.
type JobRun struct {
	Number int
	// Tick is the scheduled time. It is zero for a manual start, which has an ID and By instead.
	Tick time.Time `json:",omitzero"`
	ID   string    `json:",omitempty"`
	By   ci.Actor  `json:",omitzero"`
	// Missed counts the ticks before Tick that passed during an outage, and Skipped those that passed during this run.
	Missed  int `json:",omitempty"`
	Skipped int `json:",omitempty"`

	// Command and Terminal describe a one-off command, until it has finished.
	Command  []string `json:",omitempty"`
	Terminal bool     `json:",omitempty"`
	// Volumes gives a one-off command the service's volumes. The instance that has them stops meanwhile.
	Volumes bool `json:",omitempty"`

	// These are set when the run gets a host. A one-off command has its Deployment from the start.
	Deployment int        `json:",omitempty"`
	Release    string     `json:",omitempty"` // short name
	Instance   InstanceID `json:",omitempty"`

	State JobState
	// Since is when the run was created, got its host or started, whichever was last.
	Since ci.ClusterTime
	// Message says what the run waits for, or why it failed. Secrets are masked.
	Message string `json:",omitempty"`
	// Exited says that ExitCode is known.
	Exited   bool `json:",omitempty"`
	ExitCode int  `json:",omitempty"`
	// CanceledBy names the user who asked to stop the run.
	CanceledBy string `json:",omitempty"`

	CreatedAt  time.Time
	StartedAt  time.Time `json:",omitzero"`
	FinishedAt time.Time `json:",omitzero"`
}
