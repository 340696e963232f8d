package forgerunners_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/shared/ci"
)

// fakeForge gives a job to whichever runner asks first, and removes a runner after its job.
type fakeForge struct {
	forge.RunnerHost // the methods that these tests do not reach

	mu         sync.Mutex
	jobs       []*fakeJob
	runners    map[int64]*fakeRunner
	registered int64
	// down fails all requests of the leader. loseAnswers fails registrations after they have had their effect.
	down, loseAnswers bool
	// A crashing runner program exits immediately, and a deaf program takes no job. An unaware program outlasts its registration.
	crashing, deaf, unaware bool
}

type fakeJob struct {
	forge.Job
	duration time.Duration
	started  time.Time
	// ended is passed, lost or canceled.
	ended string
}

type fakeRunner struct {
	forge.Runner
	job *fakeJob
}

// fakeForges is a cluster with one forge.
type fakeForges struct{ *fakeForge }

func (f fakeForges) RunnerHost(context.Context, string) (forge.RunnerHost, error) {
	return f.fakeForge, nil
}
func (fakeForges) InstallJobWebhook(context.Context, ci.LabelKey) (string, error) { return "", nil }
func (fakeForges) JobWebhookMoved(*ci.ServedLabel) bool                           { return false }

func (f *fakeForge) change(do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do()
}

func (f *fakeForge) serve(do func() error) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.down {
		return forge.ErrUnavailable
	}
	return do()
}

func (f *fakeForge) JobQueues(_ context.Context, scope ci.RunnerScope) ([]ci.RunnerScope, error) {
	return []ci.RunnerScope{scope}, nil
}

func (f *fakeForge) ActiveJobs(context.Context, ci.RunnerScope) (jobs []forge.Job, _ error) {
	err := f.serve(func() error {
		for _, j := range f.jobs {
			if j.State != forge.JobInactive {
				jobs = append(jobs, j.Job)
			}
		}
		return nil
	})
	return jobs, err
}

func (f *fakeForge) Job(_ context.Context, _ string, id int64) (job forge.Job, _ error) {
	err := f.serve(func() error {
		job = f.jobs[id-1].Job
		return nil
	})
	return job, err
}

func (f *fakeForge) RegisterRunner(_ context.Context, _ ci.RunnerScope, name, _ string) (r forge.Runner, credential string, _ error) {
	err := f.serve(func() error {
		f.registered++
		r = forge.Runner{ID: f.registered, Name: name}
		f.runners[r.ID] = &fakeRunner{Runner: r}
		if f.loseAnswers {
			return forge.ErrUnavailable
		}
		return nil
	})
	return r, fmt.Sprint(r.ID), err
}

func (f *fakeForge) Runners(context.Context, ci.RunnerScope) (runners []forge.Runner, _ error) {
	err := f.serve(func() error {
		for _, id := range slices.Sorted(maps.Keys(f.runners)) {
			runners = append(runners, f.runners[id].Runner)
		}
		return nil
	})
	return runners, err
}

func (f *fakeForge) RemoveRunner(_ context.Context, _ ci.RunnerScope, id int64) error {
	return f.serve(func() error {
		if r := f.runners[id]; r != nil && r.job != nil {
			return forge.ErrBusy
		}
		delete(f.runners, id)
		return nil
	})
}

func (f *fakeForge) runner(credential string) *fakeRunner {
	id, _ := strconv.ParseInt(credential, 10, 64)
	return f.runners[id]
}

func (f *fakeForge) program(credential string) (exited bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	r := f.runner(credential)
	switch {
	case r == nil:
		return !f.unaware
	case f.crashing && r.job == nil:
		return true
	case r.job != nil && time.Since(r.job.started) >= r.job.duration:
		f.end(r, "passed")
		return true
	case r.job == nil && !f.deaf:
		i := slices.IndexFunc(f.jobs, func(j *fakeJob) bool { return j.State == forge.JobQueued && slices.Equal(j.Labels, []string{label}) })
		if i >= 0 {
			r.job = f.jobs[i]
			r.job.State, r.job.Runner, r.job.started = forge.JobRunning, r.Runner, time.Now()
		}
	}
	return false
}

func (f *fakeForge) end(r *fakeRunner, how string) {
	r.job.State, r.job.ended, r.job.Canceled = forge.JobInactive, how, how == "canceled"
	delete(f.runners, r.ID)
}

func (f *fakeForge) killed(credential string) {
	f.change(func() {
		if r := f.runner(credential); r != nil && r.job != nil {
			f.end(r, "lost")
		}
	})
}

// count returns how many jobs have ended in a way, or with "" have not ended.
func (f *fakeForge) count(how string) (n int) {
	f.change(func() {
		for _, j := range f.jobs {
			if j.ended == how {
				n++
			}
		}
	})
	return n
}

func (f *fakeForge) cancelQueued() {
	f.change(func() {
		for _, j := range f.jobs {
			if j.State == forge.JobQueued {
				j.State, j.ended = forge.JobInactive, "canceled"
			}
		}
	})
}
