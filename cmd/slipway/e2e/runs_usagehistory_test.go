//go:build e2e

package e2e

import (
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// TestE2EUsageHistory compares usage with the attempts that the API lists, through a follower, across
// the loss of the leader, archiving, the retry of an archived run and a rebuild.
func TestE2EUsageHistory(t *testing.T) {
	t.Parallel()
	c := newCouncil(t)
	c.more = "retention: { max_runs: 1 }\n"
	c.raftMultiplier = 3
	for _, zone := range []string{"z1", "z2", "z3"} {
		c.add(zone, 3)
	}
	for _, s := range c.seats {
		s.ready()
	}
	_, leader := c.agreed(c.seats, 3, 3)
	follower := c.seats[slices.IndexFunc(c.seats, func(s *seat) bool { return s != leader })]
	f := c.fleet(leader)
	f.URL = follower.URL
	f.joined("h1", follower.NodeAddr)
	workflow := fmt.Sprintf(head+`
steps:
- { id: build, run: 'true' }
- id: unit
  tests: [junit.xml]
  run: |
    failure='<failure/>'
    if test -e %s; then failure=; fi
    echo "<testsuite name='cart'><testcase name='steady'/><testcase name='racy'>$failure</testcase></testsuite>" >junit.xml
    test -z "$failure"
`, f.path("mended"))
	runs := []string{f.run(workflow).ID}
	compareUsage(f, runs)

	runs = append(runs, f.run(workflow).ID, f.run(workflow).ID)
	leader.end(syscall.SIGKILL)
	f.eventually("the next leader archives runs", func() bool { return strings.Contains(f.do("cluster", "log").stdout, "run.archive") })
	compareUsage(f, runs)

	err := os.WriteFile(f.path("mended"), nil, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	f.must("runs", "retry", runs[0])
	f.wait(runs[0]).ends(t, 0, "build=passed unit=passed")
	compareUsage(f, runs)

	f.eventually("a rebuild completes", func() bool { return strings.Contains(f.do("usage", "rebuild").stdout, "rebuilt the history") })
	compareUsage(f, runs)
	for command, want := range map[string]string{
		"audit ls": "usage.rebuild", "tests --flaky": "1 of 3 cart racy", "usage --by agent": "h1", "usage --by step": "unit",
	} {
		out := f.must(strings.Fields(command)...).stdout
		t.Logf("slipway %s\n%s", command, out)
		if !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
			t.Errorf("%s lacks %q", command, want)
		}
	}
}

func compareUsage(f *fleet, runs []string) {
	f.t.Helper()
	read := func(m proto.Message, args ...string) bool {
		res := f.do(append(args, "-o", "json")...)
		return res.code == 0 && protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal([]byte(res.stdout), m) == nil
	}
	var want pb.UsageFigures
	var elapsed float64
	for _, id := range runs {
		var run pb.Run
		f.eventually("all attempts have ended", func() bool { return read(&run, "runs", "show", id) && run.GetFinal() })
		for _, s := range run.GetSteps() {
			for _, a := range s.GetAttempts() {
				want.Attempts++
				elapsed += a.GetFinishedAt().AsTime().Sub(a.GetQueuedAt().AsTime()).Seconds()
				if a.GetState() == "succeeded" {
					want.Passed++
				}
				if a.GetStartedAt() != nil {
					want.DurationSeconds += a.GetFinishedAt().AsTime().Sub(a.GetStartedAt().AsTime()).Seconds()
				}
			}
		}
	}
	for _, by := range []string{"tenant", "workflow", "step", "agent"} {
		var res pb.GetUsageResponse
		f.eventually("usage has no warning", func() bool { return read(&res, "usage", "--by", by) && len(res.GetWarnings()) == 0 })
		got := res.GetTotal()
		sameCounts := got.GetAttempts() == want.GetAttempts() && got.GetPassed() == want.GetPassed()
		slotFits := got.GetSlotSeconds() >= got.GetDurationSeconds() && got.GetSlotSeconds()+got.GetWaitSeconds() < elapsed+1
		if !sameCounts || !slotFits || math.Abs(got.GetDurationSeconds()-want.GetDurationSeconds()) > 0.02 {
			f.t.Fatalf("usage by %s is %v, and the attempts add up to %v in %.3fs", by, got, &want, elapsed)
		}
	}
}
