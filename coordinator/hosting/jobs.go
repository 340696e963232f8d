package hosting

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/walltime"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/workflow/cron"
)

const (
	// maxTicks bounds the ticks that one plan counts after an outage.
	maxTicks = 1000
	// clockCheck bounds the sleep before a tick, because the wall clock can be set meanwhile.
	clockCheck = time.Minute
	// oneOffWait is how long a one-off command waits for a host. Its client is waiting too.
	oneOffWait = time.Minute
)

// jobPlan decides the next change to the job in focus.
type jobPlan struct {
	*planner
	// current is the deployment that serves, as the job sees it. It is nil if that deployment lacks the job.
	current *service.Deployment
	old     *service.Job
	update  state.JobUpdate
	active  []service.JobRun // edited copies
}

// planJobs starts the runs that are due and follows the others. A rollout changes nothing
// here: a run belongs to the deployment that served when it got its host.
func (p *planner) planJobs() {
	jobs, current := state.JobsOf(p.View), p.deployment(p.service.Current)
	var names []string
	for _, job := range jobs.List(p.service.Key) {
		names = append(names, job.Name)
	}
	for _, in := range p.parked {
		if in.IsJob() {
			names = append(names, in.Process)
		}
	}
	if current != nil {
		for _, job := range current.Config.Jobs {
			names = append(names, job.Name)
		}
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		var def *service.Process
		if current != nil {
			def = current.Config.Job(name)
		}
		p.within(name, true, func() {
			old := jobs.Get(p.service.Key, name)
			j := &jobPlan{planner: p, old: old, active: old.Active(), update: state.JobUpdate{Name: name, Cursor: old.Cursor}}
			if def != nil || name == service.OneOff {
				j.current = p.deployment(p.service.Current)
			}
			j.plan(def)
		})
	}
}

func (j *jobPlan) plan(def *service.Process) {
	for i := range j.active {
		if run := &j.active[i]; run.Instance != "" {
			j.follow(run)
		}
	}
	j.stop(j.selectInstances(func(in *service.Instance) bool {
		return !slices.ContainsFunc(j.active, func(run service.JobRun) bool { return run.Instance == in.ID && !run.State.Terminal() })
	})...)
	// A restored snapshot's release may not work with the data of a newer one.
	if def != nil && def.Schedule != "" && j.service.Key.Sandbox == "" && len(j.newer()) == 0 {
		j.schedule(def)
	}
	for i := range j.active {
		run := &j.active[i]
		if run.Instance == "" {
			j.launch(run)
		}
		if was := j.old.Run(run.Number); was == nil || progressOf(was) != progressOf(run) {
			j.update.Runs = append(j.update.Runs, *run)
		}
	}
	stored := len(j.old.Runs) > 0 || j.old.Schedule != ""
	j.update.Delete = stored && j.current == nil && len(j.active)+len(j.instances) == 0
	if u := j.update; u.Delete || len(u.Runs) > 0 || u.Schedule != j.old.Schedule || !u.Next.Equal(j.old.Next) {
		j.op.Jobs = append(j.op.Jobs, u)
	}
}

// progress has the fields of a run of which one changes in every step.
type progress struct {
	state    service.JobState
	instance service.InstanceID
	message  string
	skipped  int
}

func progressOf(r *service.JobRun) progress {
	return progress{r.State, r.Instance, r.Message, r.Skipped}
}

// schedule handles the ticks that have passed: one run stands for all of them, unless a run is still active.
func (j *jobPlan) schedule(def *service.Process) {
	schedule, err := cron.ParseTimer(def.Schedule, def.Timezone, j.service.Key.String()+" "+def.Name)
	if err != nil { // the parser of service files has reported it
		return
	}
	// A new or changed schedule begins when its deployment succeeded.
	name, cursor := def.Schedule+" "+cmp.Or(def.Timezone, "UTC"), j.old.Cursor
	if j.old.Schedule != name && j.current.FinishedAt.After(cursor) {
		cursor = j.current.FinishedAt
	}
	if walltime.Future(cursor, j.Wall) {
		cursor = j.Wall
	}
	ticks, next := 0, schedule.Next(cursor)
	for ; !next.IsZero() && !next.After(j.Wall); next = schedule.Next(cursor) {
		if cursor, ticks = next, ticks+1; ticks == maxTicks {
			cursor = j.Wall
		}
	}
	j.update.Schedule, j.update.Cursor, j.update.Next = name, cursor.UTC(), next.UTC()
	if !next.IsZero() {
		j.due(j.Now.Add(min(next.Sub(j.Wall), clockCheck)))
	}
	switch {
	case ticks == 0:
	case slices.ContainsFunc(j.old.Runs, func(run service.JobRun) bool { return run.Tick.Equal(cursor) }):
		// The tick has had its run, before the clock was set back.
	case len(j.active) > 0 && !j.active[0].State.Terminal():
		j.active[0].Skipped += ticks
	default:
		j.active = append(j.active, service.JobRun{
			Number: j.old.NextNumber(), Tick: cursor.UTC(), Missed: ticks - 1, State: service.JobPending, Since: j.Now, CreatedAt: j.Wall.UTC(),
		})
	}
}

func (j *jobPlan) finish(run *service.JobRun, outcome service.JobState, message string) {
	run.State, run.Message, run.FinishedAt = outcome, message, j.Wall.UTC()
}

// launch gives a pending run its instance, or says what it waits for.
func (j *jobPlan) launch(run *service.JobRun) {
	oneOff := j.process == service.OneOff
	switch {
	case run.CanceledBy != "":
		j.finish(run, service.JobCanceled, "")
		return
	case j.current == nil:
		j.finish(run, service.JobCanceled, "a deployment removed the job")
		return
	case oneOff && run.Deployment != j.current.Number:
		j.finish(run, service.JobFailed, "the service was deployed before the command started; try again")
		return
	}
	in, why := j.placeRun(run)
	if in != nil {
		run.Instance, run.Deployment, run.Release = in.ID, in.Deployment, j.View.Release(j.current.Release).Name()
		run.Since, run.Message = j.Now, ""
		j.due(j.Now.Add(pullTimeout))
		return
	}
	limit := min(j.current.Config.Update.BeforeTimeout, time.Hour)
	if oneOff {
		limit = oneOffWait
	}
	if run.Message, j.blocked = why, true; j.due(run.Since.Add(max(limit, oneOffWait) + j.bootTime())) {
		j.finish(run, service.JobFailed, "could not start: "+why)
	}
}

// placeRun adds the instance of a run, or returns why it must wait.
func (j *jobPlan) placeRun(run *service.JobRun) (_ *service.Instance, why string) {
	if j.process != service.OneOff && slices.ContainsFunc(j.instances, func(in *service.Instance) bool { return !j.lost(in) }) {
		return nil, "the container of the previous run is still stopping"
	}
	hold := state.DataOf(j.View).HoldsWriters(j.service.Key)
	if hold != "" {
		return nil, hold
	}
	need := j.current.Config.Resources
	for _, in := range j.all() {
		if in.IsJob() && j.service.Instance(in.ID) == nil {
			need = need.Add(in.Resources)
		}
	}
	if why := state.JobsOf(j.View).QuotaWait(j.service.Tenant, need); why != "" {
		return nil, why
	}
	// A job that waits says so in its run. The service's own message is about its replicas.
	waiting := j.op.Waiting
	var in *service.Instance
	if run.Volumes {
		in = j.placeRepair()
	} else {
		in = j.place(j.current, service.WantRun, true)
	}
	why, j.op.Waiting = j.op.Waiting, waiting
	return in, why
}

// follow copies the progress of an instance into its run. A run never moves to another host,
// because the first one may have started it.
func (j *jobPlan) follow(run *service.JobRun) {
	i := slices.IndexFunc(j.instances, func(in *service.Instance) bool { return in.ID == run.Instance })
	if i < 0 {
		j.finish(run, service.JobLost, "the run's agent left the cluster, so its outcome is unknown")
		return
	}
	in := j.instances[i]
	status, config := in.Status, &j.deployment(in.Deployment).Config
	started := status.State == service.StateStarting || status.State == service.StateCompleted || status.ExitCode != 0 || status.TimedOut
	if started && run.StartedAt.IsZero() {
		run.State, run.StartedAt, run.Since = service.JobRunning, j.Wall.UTC(), j.Now
	}
	// The agent enforces the timeout. This deadline is for a host that does not report.
	limit := config.Update.BeforeTimeout + config.Stop.Grace + j.LostAfter
	if run.State == service.JobPending {
		limit += pullTimeout
	}
	hold := state.DataOf(j.View).HoldsWriters(j.service.Key)
	switch overdue, agent := j.due(run.Since.Add(limit)), j.View.Agent(in.Agent).Name; {
	case status.State == service.StateCompleted:
		run.Exited = true
		j.finish(run, service.JobSucceeded, "")
	case status.State == service.StateFailed && status.TimedOut:
		j.finish(run, service.JobTimedOut, status.Message)
	case status.State == service.StateFailed:
		run.Exited, run.ExitCode = status.ExitCode != 0, status.ExitCode
		j.finish(run, service.JobFailed, status.Message)
	case run.CanceledBy != "":
		j.finish(run, service.JobCanceled, "")
	case hold != "":
		j.finish(run, service.JobFailed, hold)
	case j.lost(in) && overdue:
		j.finish(run, service.JobLost, fmt.Sprintf("agent %s is unreachable, so the outcome is unknown", agent))
	case j.lost(in):
		run.Message = fmt.Sprintf("agent %s is unreachable; the run may continue there until its timeout", agent)
	case overdue:
		j.finish(run, service.JobTimedOut, fmt.Sprintf("agent %s reported no outcome within %s", agent, limit))
	case run.State == service.JobPending && j.due(run.Since.Add(pullTimeout)):
		j.finish(run, service.JobFailed, fmt.Sprintf("did not start on agent %s within %s: %s", agent, pullTimeout,
			cmp.Or(status.Message, "the image is still being pulled")))
	default:
		run.Message = status.Message
	}
}
