package main

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/cmd/slipway/internal/base/features"
	"github.com/slipway-ci/slipway/internal/base/testkit"
)

// Source files of two features.
const (
	dataFile     = "agent/internal/data/backupstream/a.go"
	deliveryFile = "coordinator/pipeline/a.go"
)

// planner builds jobs and their costs for one worker, so that a job's load is its cost.
type planner struct {
	estimator
	jobs []*job
}

func newPlanner() *planner {
	return &planner{estimator: estimator{costs: costTable{}, slowdown: 1, workers: 1}}
}

func (p *planner) add(name string, seconds float64, feature string) *job {
	j := &job{check: name, features: []string{feature}, inputs: []string{name + "_test.go"}}
	p.costs[name] = seconds
	p.jobs = append(p.jobs, j)
	return j
}

func (p *planner) choose(c changes, seconds, rotationShare float64) *batch {
	pending := map[*job]bool{}
	for _, j := range p.jobs {
		pending[j] = true
	}
	return choose(rank(p.jobs, c, p.estimator), pending, p.estimator, seconds, rotationShare)
}

func names(jobs []*job) string {
	var checks []string
	for _, j := range jobs {
		checks = append(checks, j.check)
	}
	return strings.Join(checks, " ")
}

func TestChoice(t *testing.T) {
	for _, c := range []struct {
		name          string
		changes       changes
		seconds       float64
		slowdown      float64
		rotationShare float64
		want          string
	}{
		{name: "no change", seconds: 40, want: "aws1 aws2 data1 data2"},
		{name: "another commit", changes: changes{position: 0.3}, seconds: 20, want: "data1 data2"},
		{name: "changed feature", changes: changes{committed: []string{deliveryFile}}, seconds: 30, want: "delivery1 delivery2 aws1"},
		{
			name: "changed test before changed feature", seconds: 30, want: "aws2 data1 data2",
			changes: changes{committed: []string{dataFile, "aws2_test.go"}},
		},
		{
			name: "two features take turns", seconds: 20, want: "data1 delivery1",
			changes: changes{committed: []string{dataFile, deliveryFile}},
		},
		{
			name: "uncommitted work before commits", seconds: 30, want: "delivery1 delivery2 aws2",
			changes: changes{committed: []string{dataFile, "aws2_test.go"}, uncommitted: []string{deliveryFile}},
		},
		{name: "documents change no feature", changes: changes{committed: []string{"coordinator/pipeline/DESIGN.md"}}, seconds: 20, want: "aws1 aws2"},
		{
			name: "the rotation keeps its share", seconds: 30, rotationShare: 0.34, want: "data1 delivery1 aws1",
			changes: changes{committed: []string{dataFile, deliveryFile}},
		},
		{name: "slow machine", seconds: 40, slowdown: 2, want: "aws1 aws2"},
		{name: "no time for the margin", seconds: 12, want: ""},
		{name: "deadline has passed", seconds: -5, rotationShare: 0.34, want: ""},
		{name: "no deadline", seconds: math.Inf(1), rotationShare: 0.34, want: "aws1 aws2 data1 data2 data3 delivery1 delivery2"},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := newPlanner()
			p.slowdown = max(c.slowdown, 1)
			for _, name := range strings.Fields("aws1 aws2 data1 data2 data3 delivery1 delivery2") {
				p.add(name, 10, name[:len(name)-1])
			}
			got := names(p.choose(c.changes, c.seconds, c.rotationShare).jobs)
			if got != c.want {
				t.Errorf("chose %q, want %q", got, c.want)
			}
		})
	}
}

func TestOrderWithinAFeature(t *testing.T) {
	p := newPlanner()
	p.add("TestLong", 30, "data")
	p.add("TestQuick", 5, "data")
	p.add("TestRestoredBackup", 40, "data")
	p.add("TestSnapshot", 20, "data")
	got := names(p.choose(changes{committed: []string{"cmd/slipway/internal/data/backupcmd/a.go", "coordinator/state/data_snapshots.go"}}, 1000, 0).jobs)
	if want := "TestQuick TestSnapshot TestLong TestRestoredBackup"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestColdRaceDetectorDoesNotDisplaceTheFeature(t *testing.T) {
	for _, c := range []struct {
		name      string
		compiling float64
		want      string
	}{
		{"warm cache", 0, "race data0 data1 data2"},
		{"empty cache", 25, "data0 data1 data2 data3"},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := newPlanner()
			for i := range 6 {
				p.add(fmt.Sprint("data", i), 10, "data")
			}
			race := p.add("race", 4, "data")
			race.race = true
			race.inputs = []string{"agent/internal/data/backupstream/*"}
			race.needs = []need{{name: "std", row: "compile/race", units: c.compiling}}
			p.costs["compile/race"] = 1
			got := names(p.choose(changes{committed: []string{dataFile}}, 40, 0).jobs)
			if got != c.want {
				t.Errorf("chose %q, want %q", got, c.want)
			}
		})
	}
}

func TestStartOrder(t *testing.T) {
	p := newPlanner()
	p.workers = 4
	for i := range 8 {
		p.add(fmt.Sprint("a", i), float64(10+i), "aws")
	}
	p.add("long", 100, "aws")
	p.add("wide", 20, "aws").share = 0.5
	p.add("widest", 200, "aws").share = 0.75
	got := names(p.choose(changes{}, 1000, 0).startOrder())
	if want := "widest wide long a0 a1 a2 a3 a4 a5 a6 a7"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// randomPlanner has checks of very different costs, some of which share a set-up.
func randomPlanner(random *rand.Rand) *planner {
	p := newPlanner()
	p.workers = 4
	for i := range 4 {
		p.costs[fmt.Sprint("setup", i)] = 60 * random.Float64()
	}
	for i := range 200 {
		j := p.add(fmt.Sprint("check", i), 30*random.ExpFloat64(), features.Names[random.IntN(len(features.Names))])
		if random.IntN(2) == 0 {
			setup := fmt.Sprint("setup", random.IntN(4))
			j.needs = []need{{name: setup, row: setup, units: 1}}
		}
	}
	return p
}

func TestChoiceFitsTheDeadline(t *testing.T) {
	random := rand.New(rand.NewPCG(testkit.Seed(t), 0))
	for range 100 {
		p := randomPlanner(random)
		p.slowdown = 1 + 2*random.Float64()
		seconds := 2000 * random.Float64()
		b := p.choose(changes{committed: []string{dataFile, "check7_test.go"}, position: random.Float64()}, seconds, random.Float64())

		setups := map[string]float64{}
		running := 0.0
		longest := 0.0
		for _, j := range b.jobs {
			for _, n := range j.needs {
				setups[n.name] = p.costs[n.row]
			}
			running += p.costs[j.check] / 4
			longest = max(longest, p.costs[j.check])
		}
		total := max(running, margin*longest)
		for _, cost := range setups {
			total += cost
		}
		if total*p.slowdown > seconds+1e-6 {
			t.Fatalf("the choice takes %.0f s of %.0f", total*p.slowdown, seconds)
		}
	}
}

// Each commit changes every feature, so that only the reserved share moves the rotation.
func TestRotationReachesEveryCheck(t *testing.T) {
	for _, c := range []struct {
		name string
		// share is the part of all checks that fits in a run.
		share   float64
		commits int
	}{
		{"warm caches", 0.6, 13},
		{"empty caches", 0.2, 34},
	} {
		t.Run(c.name, func(t *testing.T) {
			random := rand.New(rand.NewPCG(testkit.Seed(t), 0))
			p := newPlanner()
			total := 0.0
			for i := range 200 {
				j := p.add(fmt.Sprint("check", i), 1+60*random.Float64(), "data")
				total += p.load(j)
			}
			// It is longer than the rotation's share.
			long := p.add("long", c.share*total/2, "aws")
			total += p.load(long)

			first := random.IntN(5000)
			ran := map[*job]bool{}
			for commit := first; commit < first+c.commits; commit++ {
				for _, j := range p.choose(changes{committed: []string{dataFile}, position: positionOf(uint64(commit))}, c.share*total, 0.33).jobs {
					ran[j] = true
				}
			}
			missed := slices.DeleteFunc(p.jobs, func(j *job) bool { return ran[j] })
			if len(missed) > 0 {
				t.Errorf("%d commits from number %d never ran: %s", c.commits, first, names(missed))
			}
		})
	}
}
