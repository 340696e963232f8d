// Package runnerplan decides which of the forge's own runners to start and to stop. It counts jobs and runners and
// does not pair them, because the forge chooses which runner takes a job.
package runnerplan

import (
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// surplusGrace lets the leader learn of a job that a runner has just taken.
	surplusGrace = 10 * time.Second
	// StuckAfter is how long a runner may ignore waiting jobs. Gitea's runner does so after it has lost a race for one.
	StuckAfter = time.Minute
	// lingerAfter is how long a runner may outlast its job. A job could otherwise keep its host.
	lingerAfter = 30 * time.Second

	firstPause, longestPause = 2 * time.Second, 5 * time.Minute
)

// Phase is what the leader knows of a runner.
type Phase int

// The phases. A runner up to Listening can still take a job.
const (
	// Vanished has ended, and may have run a job that still seems to wait.
	Vanished  Phase = iota
	Pending         // has no registration yet
	Starting        // has a registration, and its program has not started
	Listening       // has no job
	Busy
	Done     // its job has ended
	Aborted  // its job has been canceled on the forge; Gitea's runner continues with the steps of such a job
	Stopping // its program has exited after a job, or its run is being canceled
)

// Free reports whether a runner in this phase stands for one waiting job.
func (p Phase) Free() bool { return p <= Listening }

// Runner is one runner of a label.
type Runner struct {
	Run   ci.RunID
	Phase Phase
	// Age is the time in this phase.
	Age time.Duration
}

// Demand is what a label asks for. It is zero, except for Known, once the label has been removed.
type Demand struct {
	Waiting, Max int
	// Known is false until all of the label's jobs have been listed, when more may be waiting.
	Known bool
	// Failures counts the successive rounds of runners that took no job. SinceFailure is the time since the last one.
	Failures     int
	SinceFailure time.Duration
}

// Pause returns how long the label still starts no runner.
func (d Demand) Pause() time.Duration {
	if d.Failures == 0 {
		return 0
	}
	return max(min(firstPause<<min(d.Failures-1, 20), longestPause)-d.SinceFailure, 0)
}

// Cause says why a runner is stopped.
type Cause int

// The causes.
const (
	Surplus   Cause = iota // no job waits for it
	Stuck                  // it takes none of the waiting jobs
	Lingering              // it has outlasted its job
)

// Stop is a runner to deregister and then to cancel.
type Stop struct {
	Run   ci.RunID
	Cause Cause
}

// Plan is what to do for a label.
type Plan struct {
	Start int
	Stop  []Stop
}

// Decide keeps one free runner for each waiting job, within the label's maximum. runners are sorted oldest first.
func Decide(d Demand, runners []Runner) Plan {
	var plan Plan
	var free []Runner
	for _, r := range slices.Backward(runners) {
		if r.Phase.Free() {
			free = append(free, r)
		}
		if r.Phase == Aborted || (d.Known && r.Phase == Done && r.Age >= lingerAfter) {
			plan.Stop = append(plan.Stop, Stop{r.Run, Lingering})
		}
	}
	wanted := max(min(d.Waiting, d.Max-(len(runners)-len(free))), 0)
	switch {
	case d.Failures == 0:
		plan.Start = max(wanted-len(free), 0)
	case d.Pause() == 0 && len(free) == 0: // one runner shows whether the fault has gone
		plan.Start = min(wanted, 1)
	}
	if !d.Known {
		return plan
	}
	// The runners that are least advanced are the surplus.
	slices.SortStableFunc(free, func(a, b Runner) int { return int(a.Phase - b.Phase) })
	for i, r := range free {
		surplus := i < len(free)-wanted
		switch {
		case r.Phase == Vanished:
		case surplus && (r.Phase == Pending || r.Age >= surplusGrace):
			plan.Stop = append(plan.Stop, Stop{r.Run, Surplus})
		case r.Phase == Listening && r.Age >= StuckAfter:
			plan.Stop = append(plan.Stop, Stop{r.Run, Stuck})
		}
	}
	return plan
}

// Match returns the label that a job of a repository is meant for, or nil. servable reports whether the label's runners
// should take the job: a runner has only its label, and a forge gives it the jobs that ask for no other. Gitea's call of
// a reusable workflow asks for no label, but the jobs that it calls may be meant for other machines.
func Match(labels []*ci.ServedLabel, repo string, runsOn []string) (label *ci.ServedLabel, servable bool) {
	for _, l := range labels {
		if !l.Key.Scope.Covers(repo) {
			continue
		}
		if len(runsOn) > 0 && !slices.ContainsFunc(runsOn, func(name string) bool { return name != l.Key.Label }) {
			return l, true
		}
		mayBeMeant := len(runsOn) == 0 || slices.ContainsFunc(runsOn, func(name string) bool { return strings.EqualFold(name, l.Key.Label) })
		if label == nil && mayBeMeant {
			label = l
		}
	}
	return label, false
}
