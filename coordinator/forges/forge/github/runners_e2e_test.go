//go:build e2e

package github_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/actions/forgerunners"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/github/githubtest"
	"github.com/slipway-ci/slipway/shared/ci"
)

// servedOrganization has 30 repositories, and a label whose jobs each take 30 seconds.
type servedOrganization struct {
	*company
	repos []string
	// runners has the start of each runner's job, by its credential. The time is zero without a job.
	runners map[string]time.Time
}

func serveOrganization(c *company) *servedOrganization {
	o := &servedOrganization{company: c, runners: map[string]time.Time{}}
	for i := range 30 {
		o.repos = append(o.repos, c.github.CreateRepo(c, fmt.Sprint("app", i)))
	}
	c.github.GrantRunners()
	c.AddTenant("shop")
	fleet := c.ServeRunners(c.Links, 20, func(config string) (exited bool) {
		started := o.runners[config]
		if c.github.TakeJob(config) != nil {
			started = time.Now()
		}
		o.runners[config] = started
		exited = !started.IsZero() && time.Since(started) > 30*time.Second
		if exited {
			c.github.FinishJob(config)
		}
		return exited
	})
	key, err := forgerunners.Locate(c.Store.View(), c.github.URL+"/"+forgetest.Owner, "", "slipway")
	c.check(err)
	label := &ci.ServedLabel{Key: key, Tenant: "shop", Max: forgerunners.DefaultMax}
	if !c.polls {
		label, _, err = fleet.Service().Prepare(c.Context(), forgerunners.Request{Label: *label, ClusterAdmin: true})
		c.check(err)
	}
	c.AddLabel(*label)
	return o
}

// queue queues five jobs in each repository, with a pause after each repository.
func (o *servedOrganization) queue(pause time.Duration) {
	for _, repo := range o.repos {
		for range 5 {
			o.github.QueueJob(repo, "", "slipway")
		}
		o.pass(pause)
	}
}

// checkDone checks that each job has run, with one runner, and that no runner remains.
func (o *servedOrganization) checkDone() {
	o.Helper()
	count := 0
	for _, repo := range o.repos {
		jobs := o.github.Jobs(repo)
		count += len(jobs)
		if slices.ContainsFunc(jobs, func(j githubtest.Job) bool { return j.Status != "completed" }) {
			o.Errorf("%s has the jobs %+v", repo, jobs)
		}
	}
	if len(o.runners) != count {
		o.Errorf("%d runners have started for %d jobs", len(o.runners), count)
	}
	if left := o.github.Runners(); len(left) > 0 {
		o.Errorf("the runners %v remain", left)
	}
}

// 150 jobs in a quarter of an hour may cost a quarter of the hourly limit.
func TestRunnersStayWithinRateLimits(t *testing.T) {
	inCompany(t, func(c *company) {
		o := serveOrganization(c)
		o.queue(28 * time.Second)
		c.pass(time.Minute)
		usage, counted := c.github.TakeUsage(), 0
		for _, requests := range usage.Counted {
			counted += requests
		}
		c.Logf("%d requests, of which %d count towards the hourly limit", usage.Requests, counted)
		if len(usage.Refused) > 0 || counted > 5000/4 {
			c.Errorf("%d requests count, and GitHub has refused %v", counted, usage.Refused)
		}
		o.checkDone()
	})
}

// Without webhooks, a burst uses up the budget for listings, and finished jobs then seem to wait.
func TestABurstOfJobsStartsNoExtraRunners(t *testing.T) {
	inCompany(t, func(c *company) {
		o := serveOrganization(c)
		o.queue(5 * time.Second)
		c.pass(20 * time.Minute)
		o.checkDone()
	})
}
