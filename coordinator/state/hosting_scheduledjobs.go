package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/cluster/historylimit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func init() {
	addOp[StartJob](4)
	addOp[CancelJob](4)
}

// Every change of a job also stores its service, so ReconcileService.Version covers the jobs.
var jobTable = register(tableSpec[string, *service.Job]{
	name: "job", field: func(t *tables) **table[string, *service.Job] { return &t.jobs },
	less: cmp.Less[string], key: func(j *service.Job) string { return jobKey(j.Key, j.Name) },
})

func jobKey(k service.Key, name string) string { return join(k.String(), name) }

// Jobs reads the jobs of hosted services.
type Jobs struct{ v *View }

// JobsOf returns the jobs in a view.
func JobsOf(v *View) Jobs { return Jobs{v} }

// Get returns a job's state, which is empty until the job has a schedule or a run.
func (j Jobs) Get(k service.Key, name string) *service.Job {
	if job, ok := j.v.t.jobs.get(jobKey(k, name)); ok {
		return job
	}
	return &service.Job{Key: k, Name: name}
}

// List returns the stored jobs of a service, by name.
func (j Jobs) List(k service.Key) (list []*service.Job) {
	prefix := jobKey(k, "")
	j.v.t.jobs.ascend(prefix, func(key string, job *service.Job) bool {
		if strings.HasPrefix(key, prefix) {
			list = append(list, job)
		}
		return strings.HasPrefix(key, prefix)
	})
	return list
}

// QuotaWait returns why the tenant's quota does not let jobs with these limits start now, or "".
// Like a step, a job cannot take what the tenant's services need for their replicas.
func (j Jobs) QuotaWait(tenant ci.TenantID, need ci.Resources) string {
	t := j.v.Tenant(tenant)
	if t == nil || t.Quota.MilliCPU == 0 && t.Quota.Memory == 0 {
		return ""
	}
	const remedy = "an administrator can raise it with `slipway tenant quota`"
	switch used, quota := j.v.CommittedOf(tenant), t.Quota; {
	case quota.MilliCPU > 0 && used.MilliCPU+need.MilliCPU > quota.MilliCPU:
		return fmt.Sprintf("tenant %s has reached its quota of %g CPUs; %s", tenant, float64(quota.MilliCPU)/1000, remedy)
	case quota.Memory > 0 && used.Memory+need.Memory > quota.Memory:
		return fmt.Sprintf("tenant %s has reached its memory quota of %d MiB; %s", tenant, quota.Memory>>20, remedy)
	}
	return ""
}

// checkQuota refuses the jobs that a decision starts, if a step or another service has taken their quota.
func (j Jobs) checkQuota(s *service.Service) error {
	old := j.v.Service(s.Key)
	need := sumInstances(s, func(in *service.Instance) bool { return in.IsJob() && old.Instance(in.ID) == nil })
	if why := j.QuotaWait(s.Tenant, need); why != "" {
		return ci.Errorf(ci.Conflict, "%s", why)
	}
	return nil
}

// JobUpdate is the planner's change of one job. It is part of the command that creates the
// run's instance, so a tick is handled exactly once whichever leader sees it.
type JobUpdate struct {
	Name     string
	Schedule string    `json:",omitempty"`
	Cursor   time.Time `json:",omitzero"`
	Next     time.Time `json:",omitzero"`
	// Runs are the new and the changed runs.
	Runs []service.JobRun `json:",omitempty"`
	// Delete drops a job that the service file no longer has, with its history.
	Delete bool `json:",omitempty"`
}

func (x *tx) updateJobs(s *service.Service, updates []JobUpdate) {
	for _, u := range updates {
		if u.Delete {
			x.t.jobs.delete(jobKey(s.Key, u.Name))
			continue
		}
		job := *JobsOf(x.view()).Get(s.Key, u.Name)
		job.Schedule, job.Cursor, job.Next = u.Schedule, u.Cursor, u.Next
		x.putJob(job, u.Runs...)
	}
}

// putJob stores a job with new or changed runs, drops its oldest history and notifies of failures.
func (x *tx) putJob(job service.Job, runs ...service.JobRun) {
	job.Runs = slices.Clone(job.Runs)
	for _, run := range runs {
		run.Message = ci.Cut(run.Message, service.MaxMessage)
		if run.State.Terminal() {
			run.Command = nil
		}
		if old := job.Run(run.Number); old != nil {
			*old = run
		} else {
			job.Runs = slices.Insert(job.Runs, 0, run)
		}
		if run.State.Failing() && job.Name != service.OneOff {
			x.notifyService(job.Key, ci.NotifyJobFailed, job.Name, fmt.Sprintf("run %d: %s", run.Number, run.Message))
		}
	}
	finished := 0
	job.Runs = slices.DeleteFunc(job.Runs, func(run service.JobRun) bool {
		if run.State.Terminal() {
			finished++
		}
		return run.State.Terminal() && finished > historylimit.Rows(service.KeptJobRuns)
	})
	x.t.jobs.put(jobKey(job.Key, job.Name), &job)
}

func (x *tx) deleteJobs(k service.Key) {
	for _, job := range JobsOf(x.view()).List(k) {
		x.t.jobs.delete(jobKey(k, job.Name))
	}
}

// doubtJobs keeps a restored snapshot from repeating what may have run since it was taken.
func (x *tx) doubtJobs() {
	for _, old := range rowsOf(x.t.jobs) {
		job := *old
		if x.stamp.Wall.After(job.Cursor) {
			job.Cursor = x.stamp.Wall
		}
		var unknown []service.JobRun
		for _, run := range job.Active() {
			if run.State == service.JobPending {
				run.State, run.FinishedAt, run.Message = service.JobLost, x.stamp.Wall, "the cluster was restored from an older snapshot"
				unknown = append(unknown, run)
			}
		}
		x.putJob(job, unknown...)
	}
}

// StartJob asks for a run of a job outside its schedule, or for a one-off command. It is idempotent by ID.
type StartJob struct {
	ID  string
	Key service.Key
	Job string // service.OneOff for a command

	// Deployment is the one that the caller may run Command beside. No other deployment runs it.
	Deployment int      `json:",omitempty"`
	Command    []string `json:",omitempty"`
	Terminal   bool     `json:",omitempty"`
	Volumes    bool     `json:",omitempty"` // see service.JobRun
}

// Name returns "job.start".
func (*StartJob) Name() string { return "job.start" }

func (o *StartJob) apply(x *tx) error {
	s, err := x.service(o.Key)
	if err = cmp.Or(err, checkID("job run", o.ID)); err != nil {
		return err
	}
	v := x.view()
	job := JobsOf(v).Get(o.Key, o.Job)
	if slices.ContainsFunc(job.Runs, func(r service.JobRun) bool { return r.ID == o.ID }) {
		return nil
	}
	if err := o.check(v, s, job); err != nil {
		return err
	}
	run := service.JobRun{
		Number: job.NextNumber(), ID: o.ID, By: x.actor, State: service.JobPending, Since: x.stamp.Cluster, CreatedAt: x.stamp.Wall,
	}
	entry := ci.AuditEntry{Tenant: s.Tenant, After: fmt.Sprintf("%s, job %s, run %d", o.Key, o.Job, run.Number)}
	if o.Job == service.OneOff {
		run.Deployment, run.Command, run.Terminal = o.Deployment, o.Command, o.Terminal
		entry.Action, entry.After = "service.run", quoteCommand(o.Command)
		if entry.Before = fmt.Sprintf("%s, one-off command %d", o.Key, run.Number); o.Terminal {
			entry.Before += ", with a terminal"
		}
		if o.Volumes {
			run.Volumes = true
			entry.Before += ", with the volumes"
			x.endProbation(o.Key)
		}
	}
	x.putJob(*job, run)
	x.putService(editService(s))
	x.announceJob(ci.NotifyJobStarted, o.Key, o.Job, run.Number)
	x.record(entry, true)
	return nil
}

func (o *StartJob) check(v *View, s *service.Service, job *service.Job) error {
	current, active, oneOff := v.Deployment(s.Key, s.Current), job.Active(), o.Job == service.OneOff
	switch {
	case current == nil || s.Removing:
		return ci.Errorf(ci.Conflict, "%s has no running deployment", o.Key)
	case current.Config.Workflow != "":
		return ci.Errorf(ci.Invalid, "a workflow deploys %s, so it has no containers", o.Key)
	case len(s.Newer()) > 0:
		return ci.Errorf(ci.Conflict, "%s runs a release that is newer than the restored snapshot; deploy a release first", o.Key)
	case !oneOff && current.Config.Job(o.Job) == nil:
		return ci.FieldErrorf(ci.NotFound, "job", "%s has no job %q; see `slipway job ls %s`", o.Key, ci.Cut(o.Job, maxName), o.Key.Environment)
	case !oneOff && len(active) > 0:
		return ci.Errorf(ci.Conflict, "run %d of job %s has not finished; wait for it, or use `slipway job cancel`", active[0].Number, o.Job)
	case !oneOff:
	case len(o.Command) == 0 || o.Command[0] == "" || len(quoteCommand(o.Command)) > maxAudited:
		return ci.FieldErrorf(ci.Invalid, "command",
			"the command must have 1 to %d bytes, so that the audit log holds all of it; pass a longer script on standard input", maxAudited)
	case o.Deployment != s.Current:
		return ci.Errorf(ci.Conflict, "%s has just been deployed; try again", o.Key)
	case len(active) >= service.MaxOneOffs:
		return ci.Errorf(ci.Exhausted, "%s runs %d one-off commands, which is the limit", o.Key, len(active))
	case o.Volumes && len(current.Config.Volumes) == 0:
		return ci.FieldErrorf(ci.Invalid, "volumes", "%s has no volumes", o.Key)
	case o.Volumes:
		if err := DataOf(v).checkIdle(o.Key); err != nil {
			return err
		}
	}
	return v.checkCounted(current.For(o.Job))
}

// CancelJob asks to stop a run. The planner stops its container and records the outcome.
type CancelJob struct {
	Key    service.Key
	Job    string
	Number int
}

// Name returns "job.cancel".
func (*CancelJob) Name() string { return "job.cancel" }

func (o *CancelJob) apply(x *tx) error {
	s, err := x.service(o.Key)
	if err != nil {
		return err
	}
	job := JobsOf(x.view()).Get(o.Key, o.Job)
	run := job.Run(o.Number)
	switch {
	case run == nil:
		return ci.FieldErrorf(ci.NotFound, "number", "job %q of %s has no run %d", ci.Cut(o.Job, maxName), o.Key, o.Number)
	case run.CanceledBy != "":
		return nil
	case run.State.Terminal():
		return ci.Errorf(ci.Conflict, "run %d of job %s has already finished", o.Number, o.Job)
	}
	canceled := *run
	canceled.CanceledBy = x.actor.String()
	x.putJob(*job, canceled)
	x.putService(editService(s))
	x.announceJob(ci.NotifyJobCanceled, o.Key, o.Job, o.Number)
	x.record(ci.AuditEntry{Tenant: s.Tenant, Before: fmt.Sprintf("%s, job %s, run %d", o.Key, o.Job, o.Number)}, true)
	return nil
}
