//go:build e2e && bench

package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
)

// TestE2ESandboxAmongServices measures how long a sandbox takes among 2 and among 20 services,
// from the end of its build until it is ready. The sandbox has all other services as peers.
// Two fleets take turns, and the first round is not counted.
//
//test:suite scale
func TestE2ESandboxAmongServices(t *testing.T) {
	const rounds, goal = 9, 1.2
	sizes := []int{2, 20}
	projects, peers, took := map[int]*project{}, map[int][]string{}, map[int][]time.Duration{}
	for _, n := range sizes {
		projects[n] = sandboxProject(t, map[string]string{})
		for i := 1; i < n; i++ {
			name := fmt.Sprint("peer", i)
			if r := projects[n].f.deployPage("beta", name, name, ""); r.code != 0 {
				t.Fatal(r)
			}
			peers[n] = append(peers[n], name)
		}
	}
	for round := range rounds + 1 {
		slices.Reverse(sizes)
		for _, n := range sizes {
			if d := timeSandbox(projects[n], fmt.Sprint("change", round), peers[n]); round > 0 {
				took[n] = append(took[n], d)
			}
		}
	}
	few, many := slices.Sorted(slices.Values(took[2]))[rounds/2], slices.Sorted(slices.Values(took[20]))[rounds/2]
	ratio := many.Seconds() / few.Seconds()
	t.Logf("sandbox among 2 services: %s; among 20: %s; ratio %.2f (goal <= %g, met: %t); one container each; n=%d",
		few.Round(time.Millisecond), many.Round(time.Millisecond), ratio, goal, ratio <= goal, rounds)
}

// timeSandbox opens and closes a pull request. It fails unless the sandbox starts exactly one container.
func timeSandbox(p *project, branch string, peers []string) time.Duration {
	t, began := p.t, time.Now()
	commit := p.push(branch, sandboxedService(branch, "1h", "peers: ["+strings.Join(peers, ", ")+"]"))
	number := p.host.OpenPullRequest(t, p.repo, forgetest.Writer, p.repo, branch, "Change the page")
	s := p.awaitSandbox(commit)
	if s.State != "ready" || servedAt(t, s.URL) != branch {
		t.Fatalf("%+v", s)
	}
	started := containersStarted(t, p.f, began)
	if started != 1 {
		t.Errorf("a sandbox with %d peers started %d containers", len(peers), started)
	}
	var build struct {
		FinishedAt time.Time `json:"finished_at"`
	}
	p.f.must("runs", "show", s.Run, "-o", "json").decode(t, &build)
	p.host.ClosePullRequest(t, p.repo, number)
	p.f.eventually("the sandbox is gone", func() bool { return p.f.must("sandbox", "ls", "-o", "name").stdout == "" })
	return s.UpdatedAt.Sub(build.FinishedAt)
}
