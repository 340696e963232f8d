package sim

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// A check that cannot fail proves nothing: two ways to break the fence of steps
// with on_disconnect: stop must be found, by the same script that passes without.
func TestABrokenFenceIsFound(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	for _, c := range []struct {
		name   string
		script func(w *world)
		broken broken
	}{
		{"agents and inits that stop nothing", agentAlone, broken{unfenced: true}},
		{"heartbeats acknowledged by one who only believes that it leads", agentWithLeader, broken{unverified: true}},
	} {
		t.Run(c.name, func(t *testing.T) {
			for _, delay := range []time.Duration{0, 10 * time.Millisecond} {
				if failures := breaks(t, delay, c.script, broken{}); len(failures) > 0 {
					t.Errorf("the intact fence, delay %s: %s", delay, strings.Join(failures, "\n"))
				}
				if failures := breaks(t, delay, c.script, c.broken); len(failures) == 0 || !strings.HasPrefix(failures[0], "I5") {
					t.Errorf("the broken fence was not found, delay %s: %q", delay, failures)
				}
			}
		})
	}
}

// breaks returns what a script finds wrong.
func breaks(t *testing.T, delay time.Duration, script func(w *world), how broken) (failures []string) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, shape{seed: 1, agents: 3, delay: delay, nearLeader: true, times: tight(), broken: how})
		w.contest(script)
		w.end()
		if w.failed() {
			failures = w.failures
		}
	})
	return failures
}

// contest lets a step that must not run twice run, cuts its agent off as script says,
// and waits until the step has begun elsewhere.
func (w *world) contest(script func(w *world)) {
	run, err := w.people.submit(w.t.Context(), "contest", w.people.workflows[3])
	if err != nil || !w.await("the step runs", time.Minute, func() bool { return w.record.where(string(run)+"/migrate") != nil }) {
		return
	}
	first := w.record.where(string(run) + "/migrate")
	w.note("the step runs on %s", first.host)
	w.victim = first.host
	script(w)
	w.await("the step runs elsewhere", 3*time.Minute, func() bool {
		l := w.record.where(string(run) + "/migrate")
		return l != nil && l.host != first.host
	})
}

func agentAlone(w *world) { w.net.cut(w.between(w.victim, w.hosts(false))...) }

// agentWithLeader leaves the agent alone with the leader, where there is no quorum.
//
// A heartbeat that carries progress or is due for a checkpoint needs a commit, which fails however
// broken the verification is. So the cut comes when the state has all the progress and a recent checkpoint.
func agentWithLeader(w *world) {
	if !w.await("heartbeats need no commit", time.Minute, w.victimIsRecorded) {
		return
	}
	leader := w.leader().host
	var rest []string
	for _, h := range w.hosts(true) {
		if h != leader && h != w.victim {
			rest = append(rest, h)
		}
	}
	w.net.cut(append(w.between(w.victim, rest), w.between(leader, rest)...)...)
}

// victimIsRecorded reports whether the leader's state shows the victim's attempt as running, and
// has a checkpoint of the victim from the last second.
func (w *world) victimIsRecorded() bool {
	m := w.leader().up()
	v := m.store.View()
	for _, a := range v.Agents() {
		if refs := v.AttemptsOf(a.ID); a.Name == w.victim && len(refs) == 1 {
			attempt := v.Run(refs[0].Run).Step(refs[0].Step).Attempt(refs[0].Attempt)
			return attempt.State == ci.AttemptRunning && m.node.Now().Sub(a.Seen) < time.Second
		}
	}
	return false
}
