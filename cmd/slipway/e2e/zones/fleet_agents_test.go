//go:build e2e

package zones

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"
)

// marks is a folder where steps leave signs; each attempt holds a lock of its step's
// for as long as any process of it lives.
func (w *world) marks(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp(w.home, "marks")
	if err == nil {
		err = os.Chmod(dir, 0o777)
	}
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// TestE2EZonesAgentCutShort cuts three agents off, each in another way, while their
// steps end; the results come after the heal, from the only attempt.
//
//test:once
func TestE2EZonesAgentCutShort(t *testing.T) {
	w := visit(t)
	dir := w.marks(t)
	var yaml strings.Builder
	yaml.WriteString("timeout: 5m\ndefaults: { executor: process }\nsteps:\n")
	for _, a := range w.agents {
		fmt.Fprintf(&yaml, "- { id: %[1]s, needs: [], tags: { host: %[1]s }, run: 'echo up; touch %[2]s/%[1]s.up; until [ -e %[2]s/go ]; do sleep 0.1; done; touch %[2]s/%[1]s.over' }\n", a.host.name, dir)
	}
	id := w.submit(t, yaml.String())
	all := func(sign string) func() bool {
		return func() bool {
			for _, a := range w.agents {
				if !exists(dir + "/" + a.host.name + sign) {
					return false
				}
			}
			return true
		}
	}
	until(t, "the steps run", all(".up"))
	for i, direction := range []way{out, in, both} {
		w.net.cut(t, w.agents[i].host, direction)
	}
	if err := os.WriteFile(dir+"/go", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	until(t, "the steps are over", all(".over"))
	cut := time.NewTimer(4 * time.Second) // longer than an agent is called silent after
	<-cut.C
	w.net.heal(t)
	healed := time.Now()
	r := w.final(t, id)
	t.Logf("the results were there %s after the heal", time.Since(healed).Round(time.Millisecond))
	onePass(t, r)
}

// fault takes an agent away and gives it back.
type fault struct {
	name       string
	begin, end func(t testing.TB, w *world, a *agent)
}

func cutting(name string, direction way) fault {
	return fault{
		name:  "cut off, " + name,
		begin: func(t testing.TB, w *world, a *agent) { w.net.cut(t, a.host, direction) },
		end:   func(t testing.TB, w *world, _ *agent) { w.net.heal(t) },
	}
}

var frozen = fault{
	name:  "frozen",
	begin: func(t testing.TB, _ *world, a *agent) { a.signal(t, syscall.SIGSTOP) },
	end:   func(t testing.TB, _ *world, a *agent) { a.signal(t, syscall.SIGCONT) },
}

// TestE2EZonesAgentKilled kills agents' processes while their steps run, which have
// them again; then one of them dies with all that ran on its host.
//
//test:suite e2e core chaos
//test:once
func TestE2EZonesAgentKilled(t *testing.T) {
	w := visit(t)
	l := w.long(t)
	var adopted []time.Duration
	for i := range times(3, 20) {
		a := w.agents[i%3]
		a.Kill()
		begun := time.Now()
		a.start(t)
		a.ready(t, &struct{}{})
		adopted = append(adopted, time.Since(begun))
	}
	l.passes(t)
	t.Logf("killed agents had their steps again after %s", figures(adopted))

	w.healthy(t)
	s := w.spread(t)
	a := w.agents[2]
	begun := time.Now()
	a.host.dies(t)
	s.hit(t, a)
	t.Logf("steps of a dead host ran elsewhere after (lost after 10 s): %s", figures(s.elsewhere(t, begun)))
	a.start(t)
	a.ready(t, &struct{}{})
	s.judge(t)
}

// TestE2EZonesAgentAwayLong takes agents away for longer than their lease: a step that
// must not run alone is dead before its second attempt begins elsewhere, and what
// the first one says later counts for nothing.
//
//test:suite e2e chaos
//test:once
func TestE2EZonesAgentAwayLong(t *testing.T) {
	w := visit(t)
	rounds := [][2]fault{{cutting("one way out", out), cutting("one way in", in)}, {cutting("both ways", both), frozen}}
	var moved []time.Duration
	for round := range times(len(rounds), 50) {
		s := w.spread(t)
		begun := time.Now()
		gone := []*agent{w.agents[round%3], w.agents[(round+1)%3]}
		faults := rounds[round%len(rounds)]
		for i, a := range gone {
			t.Logf("%s is %s", a.host.name, faults[i].name)
			faults[i].begin(t, w, a)
		}
		s.hit(t, gone...)
		moved = append(moved, s.elsewhere(t, begun)...)
		for i, a := range gone {
			faults[i].end(t, w, a)
		}
		s.judge(t)
		w.healthy(t)
	}
	t.Logf("steps ran elsewhere after (lost after 10 s): %s", figures(moved))
}
