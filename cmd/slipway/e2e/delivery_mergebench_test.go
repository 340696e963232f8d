//go:build e2e && bench

package e2e

import (
	"fmt"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/gitea/giteatest"
	"github.com/slipway-ci/slipway/shared/base/needs"
)

// TestE2EMergeQueueThroughput compares the time to merge ten pull requests with the time to merge one.
//
//test:suite scale
func TestE2EMergeQueueThroughput(t *testing.T) {
	const suite, slots = 25, 20
	needs.Image(t, busybox)
	f, gitea := startFleet(t), giteatest.Start(t, giteatest.Options{})
	f.kit(f.path("wide"))
	f.launch(&host{bin: f.bin, name: "wide", dir: f.path("wide"), executors: "docker", slots: slots}, true)
	p := &queueProject{project: newProject(t, f, gitea, gitea.Config())}
	// Only main has the suite, so the pull requests' own checks are done before the measurement.
	p.start = p.push("main", map[string]string{".slipway/test.yaml": "on: { pull_request: }\nsteps:\n  - id: s\n    image: " + busybox +
		"\n    resources: { cpu: 0.05, memory: 32Mi }\n    run: test ! -e suite || sh suite\n"})
	p.push("main", map[string]string{"suite": fmt.Sprintf("sleep %d; test ! -e broken\n", suite)})
	p.f.pipe("policy: review\nreview: { checks: [test], parallel: 10 }", "policy", "apply", "-f", "-")
	one := p.timeQueue("one", 1, -1)
	t.Logf("one pull request: %s, with a suite of %d s and an agent of %d slots", one.Round(time.Millisecond), suite, slots)
	for _, c := range []struct {
		name    string
		failing int
		goal    float64
	}{{"passing", -1, 2.5}, {"third-fails", 2, 4}} {
		took := p.timeQueue(c.name, 10, c.failing)
		ratio := took.Seconds() / one.Seconds()
		t.Logf("ten, %s: %s; ratio %.2f (goal <= %g, met: %t)", c.name, took.Round(time.Millisecond), ratio, c.goal, ratio <= c.goal)
	}
}

// timeQueue returns the time from the first /merge to the last merge of n pull requests. The one at index failing fails the suite.
func (p *queueProject) timeQueue(name string, n, failing int) time.Duration {
	var pulls []proposal
	for i := range n {
		branch := fmt.Sprint(name, i)
		files := map[string]string{branch: "new\n"}
		if i == failing {
			files["broken"] = "yes\n"
		}
		pulls = append(pulls, p.open(branch, files))
	}
	for _, pr := range pulls {
		p.await(pr, "ready; comment /merge")
	}
	began := time.Now()
	for _, pr := range pulls {
		p.host.AddComment(p.t, p.repo, pr.number, forgetest.Writer, "/merge")
	}
	for i, pr := range pulls {
		if i == failing {
			p.await(pr, "removed", "workflow test did not pass")
		} else if state := p.await(pr, "Merged as"); state.Message != "" {
			p.t.Fatalf("#%d: %s", pr.number, state.Message)
		}
	}
	return time.Since(began)
}
