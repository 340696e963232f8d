package tryjobs

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/testkit"
)

// randomJobs returns jobs in the order of their needs.
func randomJobs(r *rand.Rand) ([]Job, Comparison) {
	var jobs []Job
	c := Comparison{Pull: Set{}, Push: Set{}, Differs: Set{}}
	for i := range 1 + r.IntN(6) {
		job := Job{ID: fmt.Sprint("job", i)}
		for _, earlier := range jobs {
			if r.IntN(3) == 0 {
				job.Needs = append(job.Needs, earlier.ID)
			}
		}
		c.Pull[job.ID], c.Push[job.ID], c.Differs[job.ID] = r.IntN(5) > 0, r.IntN(5) > 0, r.IntN(5) == 0
		jobs = append(jobs, job)
	}
	return jobs, c
}

func TestEveryJobRunsForEachEventThatChangesIt(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(testkit.Seed(t), 0))
	for range 5000 {
		jobs, c := randomJobs(r)
		pull, push := Divide(jobs, WithNeeds(jobs, func(Job) bool { return true }), c)
		runsForPull := func(job Job) bool { return pull[job.ID] && c.Pull[job.ID] }
		runsForPush := func(job Job) bool { return push[job.ID] && c.Push[job.ID] }
		differs := Set{}
		for _, job := range jobs {
			differs[job.ID] = c.Differs[job.ID] || c.Pull[job.ID] != c.Push[job.ID] || slices.ContainsFunc(job.Needs, func(id string) bool { return differs[id] })
		}
		neededByPull := WithNeeds(jobs, func(job Job) bool { return runsForPull(job) && (differs[job.ID] || !runsForPush(job)) })
		neededByPush := WithNeeds(jobs, func(job Job) bool { return runsForPush(job) && differs[job.ID] })
		for _, job := range jobs {
			var problem string
			switch {
			case differs[job.ID] && (runsForPull(job) != c.Pull[job.ID] || runsForPush(job) != c.Push[job.ID]):
				problem = "does not run for each of its events"
			case c.Pull[job.ID] && !runsForPull(job) && !runsForPush(job):
				problem = "does not run"
			case runsForPull(job) && runsForPush(job) && (!neededByPull[job.ID] || !neededByPush[job.ID]):
				problem = "runs twice without a reason"
			case runsForPull(job) && slices.ContainsFunc(job.Needs, func(id string) bool { return !pull[id] }),
				runsForPush(job) && slices.ContainsFunc(job.Needs, func(id string) bool { return !push[id] }):
				problem = "runs without a job that it needs"
			default:
				continue
			}
			t.Fatalf("%s %s\njobs: %v\n%+v\npull: %v\npush: %v", job.ID, problem, jobs, c, pull, push)
		}
	}
}
