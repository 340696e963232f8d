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

// An organization with 30 repositories queues 150 jobs in a quarter of an hour, which may cost a quarter of the hourly limit.
func TestRunnersStayWithinRateLimits(t *testing.T) {
	inCompany(t, func(c *company) {
		var repos []string
		for i := range 30 {
			repos = append(repos, c.github.CreateRepo(c, fmt.Sprint("app", i)))
		}
		c.github.GrantRunners()
		c.AddTenant("shop")
		started := map[string]time.Time{}
		fleet := c.ServeRunners(c.Links, 20, func(config string) (exited bool) {
			if c.github.TakeJob(config) != nil {
				started[config] = time.Now()
			}
			exited = !started[config].IsZero() && time.Since(started[config]) > 30*time.Second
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

		for _, repo := range repos {
			for range 5 {
				c.github.QueueJob(repo, "", "slipway")
			}
			c.pass(28 * time.Second)
		}
		c.pass(time.Minute)
		usage, counted := c.github.TakeUsage(), 0
		for _, requests := range usage.Counted {
			counted += requests
		}
		c.Logf("%d requests, of which %d count towards the hourly limit", usage.Requests, counted)
		if len(usage.Refused) > 0 || counted > 5000/4 {
			c.Errorf("%d requests count, and GitHub has refused %v", counted, usage.Refused)
		}
		for _, repo := range repos {
			if jobs := c.github.Jobs(repo); slices.ContainsFunc(jobs, func(j githubtest.Job) bool { return j.Status != "completed" }) {
				c.Errorf("%s has the jobs %+v", repo, jobs)
			}
		}
		if left := c.github.Runners(); len(left) > 0 {
			c.Errorf("the runners %v remain", left)
		}
	})
}
