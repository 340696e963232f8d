package runnerplan

import (
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestDecide(t *testing.T) {
	t.Parallel()
	known := func(waiting, limit int) Demand { return Demand{Waiting: waiting, Max: limit, Known: true} }
	for name, c := range map[string]struct {
		demand Demand
		phases []Phase
		age    time.Duration
		want   Plan
	}{
		"a runner for each job":           {demand: known(3, 9), phases: []Phase{Busy, Starting}, want: Plan{Start: 2}},
		"busy runners count to the limit": {demand: known(5, 3), phases: []Phase{Busy, Stopping}, want: Plan{Start: 1}},
		"an ended runner may have a job":  {demand: known(1, 9), phases: []Phase{Vanished}, age: time.Hour},
		"the least advanced is surplus":   {demand: known(1, 9), phases: []Phase{Pending, Listening}, want: Plan{Stop: []Stop{{"0", Surplus}}}},
		"a runner may just have got one":  {demand: known(0, 9), phases: []Phase{Listening}, age: time.Second},
		"an idle runner stops":            {demand: known(0, 9), phases: []Phase{Listening}, age: surplusGrace, want: Plan{Stop: []Stop{{"0", Surplus}}}},
		"unlisted jobs may need it":       {demand: Demand{Max: 9}, phases: []Phase{Pending, Listening}, age: time.Hour},
		"a lowered limit spares a job":    {demand: known(2, 1), phases: []Phase{Busy, Busy, Pending}, want: Plan{Stop: []Stop{{"2", Surplus}}}},
		"a deaf runner is replaced":       {demand: known(1, 9), phases: []Phase{Listening}, age: StuckAfter, want: Plan{Stop: []Stop{{"0", Stuck}}}},
		"a job cannot keep its host":      {demand: known(0, 9), phases: []Phase{Done}, age: lingerAfter, want: Plan{Stop: []Stop{{"0", Lingering}}}},
		"a canceled job stops at once":    {demand: Demand{}, phases: []Phase{Aborted}, want: Plan{Stop: []Stop{{"0", Lingering}}}},
		"failures pause the label":        {demand: Demand{Waiting: 4, Max: 9, Failures: 3, SinceFailure: 7 * time.Second}},
		"one runner ends the pause":       {demand: Demand{Waiting: 4, Max: 9, Failures: 99, SinceFailure: longestPause}, want: Plan{Start: 1}},
	} {
		var runners []Runner
		for i, phase := range c.phases {
			runners = append(runners, Runner{Run: ci.RunID(fmt.Sprint(i)), Phase: phase, Age: c.age})
		}
		if got := Decide(c.demand, runners); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestMatch(t *testing.T) {
	t.Parallel()
	org, repo := &ci.ServedLabel{Key: ci.LabelKey{Scope: "acme", Label: "small"}}, &ci.ServedLabel{Key: ci.LabelKey{Scope: "acme/api", Label: "large"}}
	for _, c := range []struct {
		repo     string
		runsOn   []string
		want     *ci.ServedLabel
		servable bool
	}{
		{"Acme/Web", []string{"small"}, org, true},
		{"acme/api", []string{"large"}, repo, true},
		{"acme/api", nil, org, false},
		{"acme/api", []string{"self-hosted", "large"}, repo, false},
		{"acme/api", []string{"Large"}, repo, false},
		{"acme/web", []string{"large"}, nil, false},
		{"acme-labs/api", []string{"small"}, nil, false},
	} {
		if got, servable := Match([]*ci.ServedLabel{org, repo}, c.repo, c.runsOn); got != c.want || servable != c.servable {
			t.Errorf("%s %v: got %v and %t", c.repo, c.runsOn, got, servable)
		}
	}
}
