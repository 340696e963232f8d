//go:build e2e

package zones

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// spread is a run of steps that must not run alone, some on each agent. Each attempt
// holds a lock for as long as any process of it lives, so two of one step that are
// alive at once are noted. First attempts end when they are told to, others at once.
type spread struct {
	w       *world
	id, dir string
	steps   []string
	away    map[string]bool // steps that were on an agent that is away
}

const spreadStep = `- id: %[1]s
  needs: []
  run: |
    exec 9>> %[2]s/%[1]s.lock
    flock -n 9 || echo "$SLIPWAY_STEP, attempt $SLIPWAY_ATTEMPT" >> %[2]s/overlaps
    touch %[2]s/%[1]s.$SLIPWAY_ATTEMPT
    [ $SLIPWAY_ATTEMPT = 1 ] || exit 0
    until [ -e %[2]s/%[1]s.go ]; do sleep 0.1; done
`

// spread starts the run and waits until all of it runs. Its steps have names of their own:
// those of an earlier run would go where they were, and leave an agent out.
func (w *world) spread(t testing.TB) *spread {
	t.Helper()
	s := &spread{w: w, dir: w.marks(t), away: map[string]bool{}}
	yaml := "timeout: 5m\ndefaults: { executor: process, on_disconnect: stop, retry: [{ on: [agent_lost, self_fenced], limit: 3, backoff: 50ms }] }\nsteps:\n"
	for i := range 9 {
		s.steps = append(s.steps, fmt.Sprintf("%s-%d", filepath.Base(s.dir), i))
		yaml += fmt.Sprintf(spreadStep, s.steps[i], s.dir)
	}
	s.id = w.submit(t, yaml)
	until(t, "all steps run", func() bool {
		for _, n := range s.steps {
			if !exists(s.dir + "/" + n + ".1") {
				return false
			}
		}
		return true
	})
	return s
}

// hit notes which steps run on agents that are away, and lets the others end.
func (s *spread) hit(t testing.TB, gone ...*agent) {
	t.Helper()
	names := map[string]bool{}
	for _, a := range gone {
		names[a.host.name] = true
	}
	for _, step := range s.w.get(t, s.id).GetSteps() {
		if names[step.GetAttempts()[0].GetAgent()] {
			s.away[step.GetId()] = true
		} else if err := os.WriteFile(s.dir+"/"+step.GetId()+".go", nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if len(s.away) == 0 {
		t.Fatal("no step runs on an agent that is away")
	}
}

// elsewhere waits until second attempts run; how long after a moment each began.
func (s *spread) elsewhere(t testing.TB, since time.Time) (moved []time.Duration) {
	t.Helper()
	begun := map[string]bool{}
	until(t, "the steps of who is away run elsewhere", func() bool {
		for name := range s.away {
			if !begun[name] && exists(s.dir+"/"+name+".2") {
				begun[name] = true
				moved = append(moved, time.Since(since))
			}
		}
		return len(begun) == len(s.away)
	})
	return moved
}

// judge waits for the end: all have passed, who was hit at the second attempt, and no
// two attempts were alive at once.
func (s *spread) judge(t testing.TB) {
	t.Helper()
	for _, step := range s.w.final(t, s.id).GetSteps() {
		a, hit := step.GetAttempts(), s.away[step.GetId()]
		if step.GetState() != "passed" || !hit && len(a) != 1 || hit && (len(a) != 2 || a[0].GetState() != "lost") {
			t.Errorf("step %s (its agent was away: %v) is %s after %v", step.GetId(), hit, step.GetState(), a)
		}
	}
	if raw, err := os.ReadFile(s.dir + "/overlaps"); err == nil {
		t.Errorf("alive beside an earlier attempt:\n%s", raw)
	} else {
		t.Logf("overlaps of two attempts: none in %d steps", len(s.away))
	}
}
