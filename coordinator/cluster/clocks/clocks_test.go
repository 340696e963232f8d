package clocks

import (
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

const fast = 7 * time.Minute

type offsets = map[string]time.Duration

func TestCompareNamesTheWrongNodes(t *testing.T) {
	t.Parallel()
	const ahead, behind = "its clock is 7m0s ahead of the cluster's", "its clock is 7m0s behind the cluster's"
	const unclear = "its clock is 7m0s behind that of member c1, and too few nodes agree to tell which is wrong"
	// The names of coordinators begin with c, and c1 leads.
	for name, tc := range map[string]struct {
		clocks offsets
		want   map[string]string
	}{
		"small differences":             {offsets{"c1": 0, "c2": time.Second, "c3": -2 * time.Second, "a1": 4 * time.Second}, nil},
		"fast leader":                   {offsets{"c1": fast, "c2": 0, "c3": 0, "a1": 0}, map[string]string{"c1": ahead}},
		"slow follower":                 {offsets{"c1": 0, "c2": -fast, "c3": 0}, map[string]string{"c2": behind}},
		"two of five":                   {offsets{"c1": fast, "c2": fast, "c3": 0, "c4": 0, "c5": 0}, map[string]string{"c1": ahead, "c2": ahead}},
		"agents do not outvote":         {offsets{"c1": 0, "c2": 0, "a1": fast, "a2": fast, "a3": fast}, map[string]string{"a1": ahead, "a2": ahead, "a3": ahead}},
		"agents break a tie":            {offsets{"c1": fast, "c2": 0, "a1": 0}, map[string]string{"c1": ahead}},
		"single fast coordinator":       {offsets{"c1": fast, "a1": 0, "a2": 0}, map[string]string{"c1": ahead}},
		"single coordinator, one agent": {offsets{"c1": fast, "a1": 0}, map[string]string{"a1": unclear}},
		"two coordinators":              {offsets{"c1": fast, "c2": 0}, map[string]string{"c2": unclear}},
		"alone":                         {offsets{"c1": fast}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var nodes []Node
			for id, offset := range tc.clocks {
				nodes = append(nodes, Node{ID: id, Coordinator: id[0] == 'c', Time: time.Unix(1e9, 0).Add(offset)})
			}
			report := Compare(nodes, "c1")
			for id := range tc.clocks {
				if report.Problem(id) != tc.want[id] {
					t.Errorf("%s: got %q, want %q", id, report.Problem(id), tc.want[id])
				}
			}
		})
	}
}

func TestCompareSurvivesAbsurdTimes(t *testing.T) {
	t.Parallel()
	now := time.Unix(1e9, 0)
	report := Compare([]Node{{"c1", true, now}, {"c2", true, now}, {"past", false, time.Time{}}, {"future", false, now.AddDate(7000, 0, 0)}}, "")
	if report.Problem("c1") != "" || !strings.Contains(report.Problem("past"), "behind") || !strings.Contains(report.Problem("future"), "ahead") {
		t.Errorf("got %+v", report)
	}
}

func wantOffsets(t *testing.T, what string, times func(time.Time) map[string]time.Time, want offsets) {
	t.Helper()
	got := offsets{}
	for node, wall := range times(time.Now()) {
		got[node] = time.Until(wall)
	}
	if !maps.Equal(got, want) {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func TestReadings(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := NewReadings(time.Minute)
		beat := func(count int, offset time.Duration, source Source) {
			for range count {
				<-time.After(3 * time.Second)
				r.Add("n", time.Now().Add(offset), source)
			}
		}
		beat(1, 0, Direct)
		beat(2, -20*time.Second, Direct)
		wantOffsets(t, "after two delayed messages", r.Times, offsets{"n": 0})
		beat(1, -20*time.Second, Direct)
		wantOffsets(t, "with a slow clock", r.Times, offsets{"n": -20 * time.Second})
		beat(1, fast, Direct)
		wantOffsets(t, "after a jump", r.ToRelay, offsets{"n": fast})
		beat(3, 0, Relayed)
		wantOffsets(t, "after the repair", r.Times, offsets{"n": 0})
		wantOffsets(t, "relayed readings", r.ToRelay, nil)

		beat(2, fast, Gossip)
		wantOffsets(t, "gossip beside a verified reading", r.Times, offsets{"n": 0})
		beat(1, fast, Gossip)
		wantOffsets(t, "gossip alone", r.Times, offsets{"n": fast})
		wantOffsets(t, "gossip is not relayed", r.ToRelay, nil)
		beat(1, 0, Direct)
		wantOffsets(t, "once TLS works again", r.Times, offsets{"n": 0})

		<-time.After(2 * time.Minute)
		wantOffsets(t, "after a long silence", r.Times, nil)
		r.Add("other", time.Now(), Direct)
		if len(r.nodes) != 1 {
			t.Errorf("a silent node is kept: %v", r.nodes)
		}
	})
}
