package hosthealth

import (
	"fmt"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// A host is an outlier with minRuns runs against it, and runsPerCredit more for each run that counts for it.
const (
	minRuns       = 8
	runsPerCredit = 4
)

// Step identifies the attempts that are compared with each other.
type Step struct {
	Pool     string
	Tenant   ci.TenantID
	Workflow ci.WorkflowID
	Branch   string
	ID       string
}

// Attempt is a finished attempt whose command has run.
type Attempt struct {
	Step   Step
	Run    ci.RunID
	Host   ci.AgentID
	At     time.Time
	Failed bool
}

// Finding is the evidence against a host.
type Finding struct {
	Against int // runs in which a step failed on the host, and passed on another
	For     int // runs in which a step failed on another host, and passed on this one
}

// String describes the finding without naming any tenant's work.
func (f Finding) String() string {
	return fmt.Sprintf("commands fail unusually often here: in %d recent runs a step failed that passed on another host of the pool, and in %d the reverse",
		f.Against, f.For)
}

// Outliers returns the hosts on which users' commands fail unusually often. The attempts may be in any order.
//
// A failure rate alone says little, because hosts run different steps, and a step returns to the host
// that has its caches. A failure therefore counts against a host only if the attempt of the same step
// just before or after it passed on another host of the pool. It then also counts for that other host.
// A broken step fails everywhere and counts for none, and a flaky step counts for and against all hosts
// alike. Each run counts once, so one bad commit cannot mark a host.
func Outliers(attempts []Attempt) map[ci.AgentID]Finding {
	steps := map[Step][]Attempt{}
	for _, a := range attempts {
		steps[a.Step] = append(steps[a.Step], a)
	}
	against := runsByHost{}
	credits := runsByHost{}
	for _, history := range steps {
		slices.SortStableFunc(history, func(a, b Attempt) int { return a.At.Compare(b.At) })
		for i := 1; i < len(history); i++ {
			failed := history[i-1]
			passed := history[i]
			if passed.Failed {
				failed, passed = passed, failed
			}
			if failed.Failed && !passed.Failed && failed.Host != passed.Host {
				against.add(failed.Host, failed.Run)
				credits.add(passed.Host, failed.Run)
			}
		}
	}
	found := map[ci.AgentID]Finding{}
	for host, runs := range against {
		f := Finding{Against: len(runs), For: len(credits[host])}
		if f.Against >= minRuns+runsPerCredit*f.For {
			found[host] = f
		}
	}
	return found
}

type runsByHost map[ci.AgentID]map[ci.RunID]bool

func (m runsByHost) add(host ci.AgentID, run ci.RunID) {
	if m[host] == nil {
		m[host] = map[ci.RunID]bool{}
	}
	m[host][run] = true
}
