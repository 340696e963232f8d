package cache

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/runs/inherit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

// fleet connects real managers as coordinators do, with the real rules of inheritance.
type fleet struct {
	t        *testing.T
	bucket   *objectstoretest.Fake
	hosts    map[string]*Manager
	runs     map[ci.RunID]*ci.Run
	jobs     map[ci.AttemptID]*job
	removals []ci.CacheRemoval
	// slow wraps bucket for the hosts.
	slow *slowBucket
	// located, if set, is called before a job learns where a version is. Its error replaces that answer.
	located func(*job) error
}

// job is an attempt with one cache.
type job struct {
	*ci.Attempt
	run  *ci.Run
	req  Request
	host string
	dir  string
	log  string
}

func (j *job) say(line string) { j.log += line + "\n" }

func newFleet(t *testing.T, hosts ...string) *fleet {
	f := &fleet{t: t, bucket: objectstoretest.Memory(), hosts: map[string]*Manager{}, runs: map[ci.RunID]*ci.Run{}, jobs: map[ci.AttemptID]*job{}}
	f.slow = &slowBucket{Bucket: f.bucket}
	for _, name := range hosts {
		f.replace(name)
	}
	return f
}

// replace gives a host an empty disk.
func (f *fleet) replace(name string) {
	m := newHost(f.t, f.slow)
	m.cfg.Host = name
	m.cfg.Ask = f.answer
	f.hosts[name] = m
}

// restart starts a new agent process, which adopts the unfinished attempts.
func (f *fleet) restart(name string) {
	m := New(f.hosts[name].cfg)
	f.hosts[name] = m
	for _, j := range f.jobs {
		if j.host == name && j.Live() {
			m.Adopt(j.req)
		}
	}
	must(f.t, m.Sweep())
}

func accessTo(run ci.RunID) caches.Access {
	req := remoteRequest("")
	return caches.Access{Tenant: req.Tenant, Run: run, Seed: req.Seed, Root: req.Root}
}

func (f *fleet) answer(ctx context.Context, _ string, request, response any) (err error) {
	switch request := request.(type) {
	case caches.Wanted:
		j := f.jobs[request.Attempt]
		left := slices.Concat(j.req.Inheritance.Caches, caches.Starts(j.run))
		i := slices.IndexFunc(left, func(c ci.InheritedCache) bool {
			return c.Result.Version == request.Version && c.Result.Name == request.Name
		})
		at := response.(*caches.Location)
		for _, agent := range left[i].Agents {
			*at, err = f.hosts[string(agent)].Export(ctx, caches.Transfer{Access: accessTo(j.run.ID), Name: request.Name, Version: request.Version, Have: request.Have})
			if at.Object != "" {
				break
			}
		}
		if f.located != nil && err == nil {
			err = f.located(j)
		}
		if err != nil {
			*at = caches.Location{}
		}
	case caches.Proposal:
		j := f.jobs[request.Attempt]
		if caches.StartOf(j.run, request.Start) == nil {
			step := j.run.Step(j.req.Step)
			step.CacheStarts = append(step.CacheStarts, ci.InheritedCache{Result: request.Start, Step: step.ID, Host: j.host, Agents: []ci.AgentID{j.Agent}})
		}
		*response.(*ci.InheritedCache) = *caches.StartOf(j.run, request.Start)
	case []caches.Producer:
		needs := response.(*caches.Needs)
		for _, p := range request {
			need, awaited := inherit.NeedOf(f.runs[p.Run], p.Step)
			verdict := caches.Verdict{Need: need}
			if awaited {
				verdict.Access = new(accessTo(p.Run))
			}
			needs.Verdicts = append(needs.Verdicts, verdict)
		}
	}
	return err
}

// submit takes each step as its ID, followed by its dependencies.
func (f *fleet) submit(spec ci.CacheSpec, steps ...string) *ci.Run {
	r := &ci.Run{ID: ci.RunID(fmt.Sprint("r", len(f.runs))), State: ci.RunRunning, Workflow: &ci.Workflow{}}
	for _, line := range steps {
		ids := strings.Fields(line)
		r.Workflow.Steps = append(r.Workflow.Steps, ci.Step{ID: ids[0], Needs: ids[1:], Caches: []ci.CacheSpec{spec}})
		r.Steps = append(r.Steps, &ci.StepRun{ID: ids[0], State: ci.StepPending})
	}
	f.runs[r.ID] = r
	return r
}

func (f *fleet) assign(r *ci.Run, step, host string) *job {
	fence := uint64(len(f.jobs) + 1)
	id := ci.AttemptID(fmt.Sprint(r.ID, "-", step, "-", fence))
	j := &job{Attempt: &ci.Attempt{ID: id, Fence: fence, Agent: ci.AgentID(host)}, run: r, host: host, req: remoteRequest("")}
	f.jobs[id] = j
	r.Step(step).Attempts = append(r.Step(step).Attempts, j.Attempt)
	r.Step(step).State = ci.StepRunning
	j.req.Attempt = id
	j.req.Run = r.ID
	j.req.Step = step
	j.req.Removals = f.removals
	j.req.Caches = r.Workflow.Step(step).Caches
	if strings.HasPrefix(host, "arm") {
		j.Platform = "linux/arm64"
		j.req.Platform = j.Platform
	}
	j.req.Inheritance = inherit.Of(r, r.Workflow.Step(step), j.Attempt)
	return j
}

func (f *fleet) start(r *ci.Run, step, host string) *job {
	f.t.Helper()
	j := f.assign(r, step, host)
	mounts, err := f.hosts[host].Acquire(f.t.Context(), j.req, j.say)
	must(f.t, err)
	j.dir = mounts[0].Source
	return j
}

func (f *fleet) end(j *job, how caches.Ending) {
	m := f.hosts[j.host]
	j.Caches = m.Commit(f.t.Context(), j.ID, how, j.say)
	m.Unmount(j.ID)
	j.Exited = true
	j.State = ci.AttemptFailed
	j.run.Step(j.req.Step).State = ci.StepFailed
	if how == caches.Passed {
		j.State = ci.AttemptSucceeded
		j.run.Step(j.req.Step).State = ci.StepPassed
		m.Save(f.t.Context(), j.ID, j.say)
	}
	must(f.t, m.Settle(f.t.Context(), false))
	m.Release(j.ID, how == caches.Passed)
}

// pass runs a step that passes, and returns its log.
func (f *fleet) pass(r *ci.Run, step, host string, script func(dir string)) string {
	f.t.Helper()
	j := f.start(r, step, host)
	script(j.dir)
	f.end(j, caches.Passed)
	return j.log
}

func wantLog(t *testing.T, log, want string) {
	t.Helper()
	if !strings.Contains(log, want) {
		t.Errorf("want %q in the log:\n%s", want, log)
	}
}
