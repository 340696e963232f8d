package report

import (
	"fmt"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/ratelimit"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// progressInterval is the shortest time between two edits of a comment that only add progress.
	progressInterval = time.Minute
	// startWait is how long a run's first status waits while writes are scarce. By then most runs have
	// left the queue, so one write serves both states.
	startWait = 10 * time.Second
)

// written is what this leader last wrote of a report whose subject has not finished. It is zero otherwise.
type written struct {
	at    time.Time
	phase string
}

// plan says when and with which priority to send a report.
type plan struct {
	priority  ratelimit.Priority
	notBefore time.Time
	// promotion is when the priority rises, if it does.
	promotion time.Time
	// phase changes at each event that users must see without delay. It is empty once the subject has finished.
	phase string
	// replaceable is set if a later report is certain, so that a rate limit can discard this one.
	replaceable bool
}

// planReport ranks a report that has been unsent since a time.
func planReport(v *state.View, report *state.Report, last written, since, now time.Time) plan {
	switch {
	case report.PullRequest != 0:
		return planComment(v, report, last)
	case report.Step != "":
		return planStep(v, report, last)
	case report.Placement.Service != "":
		return plan{priority: ratelimit.Comment}
	}
	run := v.Run(report.Check.Run)
	switch {
	case !inProgress(run):
		return plan{priority: ratelimit.Result}
	case last.phase != "":
		return plan{priority: ratelimit.Progress, phase: "running", replaceable: true}
	case run.Round <= 1 && now.Before(since.Add(startWait)): // a retry must withdraw the earlier result
		return plan{priority: ratelimit.Progress, phase: "running", promotion: since.Add(startWait)}
	}
	return plan{priority: ratelimit.Result, phase: "running"}
}

// inProgress reports whether a run will change without a user's action. It accepts nil.
func inProgress(r *ci.Run) bool {
	return r != nil && !r.State.Terminal() && r.State != ci.RunBlocked
}

// planStep ranks a step's status. One that may correct an earlier status comes before one that only adds a success.
func planStep(v *state.View, report *state.Report, last written) plan {
	run := v.Run(report.Check.Run)
	if run == nil || run.Step(report.Step) == nil {
		return plan{priority: ratelimit.Comment}
	}
	repeated := run.Round > 1 || slices.ContainsFunc(v.CommitRuns(report.Repo, report.Commit), func(other *ci.Run) bool {
		return other.ID != run.ID && other.Trigger.Check == run.Trigger.Check
	})
	switch step := run.Step(report.Step); {
	case !step.State.Terminal() && repeated && last.phase == "":
		return plan{priority: ratelimit.Comment, phase: "running"}
	case !step.State.Terminal():
		return plan{priority: ratelimit.Progress, phase: "running", replaceable: true}
	case step.State.Failing() || repeated || last.phase != "":
		return plan{priority: ratelimit.Comment}
	}
	return plan{priority: ratelimit.Start}
}

// planComment sends a comment immediately at the start, at the first failure, after a command and at the end.
func planComment(v *state.View, report *state.Report, last written) plan {
	h := v.Head(report.Repo, ci.PullRef(report.PullRequest))
	if !h.Open() {
		return plan{priority: ratelimit.Comment}
	}
	var active, failed, blocked bool
	rounds := 0
	for _, check := range h.Checks {
		run := v.Run(check.Run)
		if run == nil {
			continue
		}
		active = active || inProgress(run)
		blocked = blocked || run.State == ci.RunBlocked
		failed = failed || slices.ContainsFunc(run.Steps, func(s *ci.StepRun) bool { return s.State.Failing() })
		rounds += run.Round
	}
	if !active {
		return plan{priority: ratelimit.Comment}
	}
	phase := fmt.Sprint(h.Version, rounds, failed, blocked, surroundings(v, report))
	isStart := !failed && !blocked && len(h.Pull.Replies) == 0
	switch {
	case phase != last.phase && isStart:
		return plan{priority: ratelimit.Start, phase: phase, replaceable: true}
	case phase != last.phase:
		return plan{priority: ratelimit.Comment, phase: phase}
	}
	return plan{priority: ratelimit.Progress, phase: phase, notBefore: last.at.Add(progressInterval), replaceable: true}
}

// surroundings changes with what a comment shows besides the runs: the outcome of its sandbox, and the pull requests that it depends on.
func surroundings(v *state.View, report *state.Report) (digest string) {
	sandbox := v.Sandbox(report.Repo, report.PullRequest)
	if sandbox != nil && (sandbox.State == state.SandboxReady || sandbox.State == state.SandboxFailed) {
		digest = fmt.Sprint(sandbox.State, sandbox.Build.Number)
	}
	link, graph := v.Repo(report.Repo), state.GraphOf(v)
	if link == nil {
		return digest
	}
	for _, d := range graph.On(state.PullOf(link, report.PullRequest)) {
		digest += fmt.Sprint(d, graph.Head(d.Pull).Open())
	}
	return digest
}

// remember notes a report that was written. After an error, it lacks an excerpt and is as urgent as before.
func (s *sender) remember(report *state.Report, p plan, err error) {
	if p.phase == "" || err != nil {
		delete(s.written, report.Key())
		return
	}
	s.written[report.Key()] = written{at: time.Now(), phase: p.phase}
}

func earlier(a, b time.Time) time.Time { return slices.MinFunc([]time.Time{a, b}, time.Time.Compare) }

func later(a, b time.Time) time.Time { return slices.MaxFunc([]time.Time{a, b}, time.Time.Compare) }
