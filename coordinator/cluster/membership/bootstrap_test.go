package membership

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/testkit"
)

// peers are written as "id[/expect][!]", where ! has state.
func peers(text string) []Peer {
	var all []Peer
	for _, w := range strings.Fields(text) {
		p := Peer{Expect: 3}
		w, p.HasState = strings.CutSuffix(w, "!")
		id, expect, found := strings.Cut(w, "/")
		if p.ID = id; found {
			_, _ = fmt.Sscan(expect, &p.Expect)
		}
		all = append(all, p)
	}
	return all
}

func TestBootstrap(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, self, others string
		expect             int
		want               string
	}{
		{"nobody there", "b", "", 3, "wait"},
		{"too few", "b", "c", 3, "wait"},
		{"the lowest proposes", "a", "c b", 3, "propose a, b, c"},
		{"the others wait for it", "b", "a c", 3, "wait a, b, c"},
		{"one with state stops it all", "a", "b c!", 3, "joining"},
		{"even where enough are without", "a", "b c d!", 3, "joining"},
		{"more than enough: the lowest ids", "b", "e d c", 3, "propose b, c, d"},
		{"a node that waits to be added founds nothing", "a", "b c/0", 3, "wait"},
		{"other numbers found nothing", "a", "b c/5", 3, "wait"},
		{"one that founds nothing itself", "a", "b c", 0, "wait"},
		{"alone", "a", "", 1, "propose a"},
		{"seen twice is once", "a", "a b", 3, "wait"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			p := Bootstrap(Peer{ID: c.self, Expect: c.expect}, peers(c.others), c.expect)
			got := string(p.Step)
			if len(p.Set) > 0 {
				got += " " + names(p.Set)
			}
			if got != c.want || p.Why == "" {
				t.Errorf("got %q (%s), want %q", got, p.Why, c.want)
			}
		})
	}
}

func TestPromise(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, own, promised, candidate string
		state, renounced, want         bool
	}{
		{name: "first", own: "b", candidate: "a", want: true},
		{name: "again", own: "b", promised: "a", candidate: "a", want: true},
		{name: "state", own: "b", candidate: "a", state: true},
		{name: "state, though promised", own: "b", promised: "a", candidate: "a", state: true},
		{name: "a higher one", own: "c", promised: "a", candidate: "b"},
		{name: "a lower one while the first still may", own: "c", promised: "b", candidate: "a"},
		{name: "a lower one when the first has renounced", own: "c", promised: "b", candidate: "a", renounced: true, want: true},
		{name: "a lower one than itself", own: "b", promised: "b", candidate: "a", want: true},
		{name: "a higher one than itself", own: "a", promised: "a", candidate: "b"},
	} {
		got, why := Promise(c.own, c.promised, c.candidate, c.state, func(string) bool { return c.renounced })
		if got != c.want || got != (why == "") {
			t.Errorf("%s: got %v (%s)", c.name, got, why)
		}
	}
}

// world is nodes that found a cluster: every one of their steps may come at any
// moment, and a node may restart at any of them, which loses all but its promise
// and its state.
type world struct {
	ids      []string
	sees     map[string][]string
	promised map[string]string
	state    map[string]string // by whom it was made a member of a cluster
	given    map[string]map[string]bool
	made     []string // who made a cluster
}

func (w *world) ask(x, candidate string) bool {
	ok, _ := Promise(x, w.promised[x], candidate, w.state[x] != "", func(id string) bool {
		return w.state[id] == "" && w.promised[id] != "" && w.promised[id] != id
	})
	if ok {
		w.promised[x] = candidate
	}
	return ok
}

// step lets a node do one thing.
func (w *world) step(id string, draw func(int) int) {
	if draw(8) == 0 {
		w.given[id] = nil // a restart
		return
	}
	if w.state[id] != "" {
		return
	}
	var others []Peer
	for _, o := range w.sees[id] {
		others = append(others, Peer{ID: o, Expect: 3, HasState: w.state[o] != ""})
	}
	plan := Bootstrap(Peer{ID: id, Expect: 3}, others, 3)
	if plan.Step != Propose {
		return
	}
	if w.given[id] == nil {
		w.given[id] = map[string]bool{}
	}
	missing := slices.DeleteFunc(plan.Set, func(p Peer) bool { return w.given[id][p.ID] })
	if len(missing) > 0 {
		p := missing[draw(len(missing))].ID
		w.given[id][p] = w.ask(p, id)
		return
	}
	if w.promised[id] == id { // looked at last, under the lock that answers others
		w.made = append(w.made, id)
		w.state[id] = id
	}
}

// TestOneClusterWhateverIsSeen: nodes see different others, in any order, and
// restart; as long as any two sets share a node there is one cluster at most, and
// in the end, when all see all, there is one.
//
//test:norace // slow, and without goroutines
func TestOneClusterWhateverIsSeen(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	made := 0
	for seed := range 4000 {
		r := uint32(seed)*2654435761 + 7
		draw := func(n int) int {
			r ^= r << 13
			r ^= r >> 17
			r ^= r << 5
			return int(r % uint32(n))
		}
		w := &world{
			ids: []string{"a", "b", "c", "d", "e"}[:3+draw(3)], sees: map[string][]string{},
			promised: map[string]string{}, state: map[string]string{}, given: map[string]map[string]bool{},
		}
		for _, x := range w.ids {
			for _, y := range w.ids {
				if x != y && draw(2) == 0 {
					w.sees[x] = append(w.sees[x], y)
				}
			}
		}
		for range 60 {
			w.step(w.ids[draw(len(w.ids))], draw)
		}
		made += len(w.made)
		for _, x := range w.ids {
			w.sees[x] = slices.DeleteFunc(slices.Clone(w.ids), func(y string) bool { return y == x })
		}
		for range 400 {
			w.step(w.ids[draw(len(w.ids))], draw)
		}
		if len(w.made) != 1 {
			t.Fatalf("seed %d: %d nodes see %v: clusters were made by %v", seed, len(w.ids), w.sees, w.made)
		}
	}
	t.Logf("in %d of 4000 worlds the cluster was made before all saw all", made)
}
