package hosthealth

import (
	"fmt"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// history plays attempts to a ledger, one a second.
type history struct {
	ledger ledger
	now    ci.ClusterTime
	runs   int
}

// pending is a step that has failed and not yet started.
type pending struct {
	run  *ci.Run
	step *ci.StepRun
}

func (h *history) tick() ci.ClusterTime {
	h.now = h.now.Add(time.Second)
	return h.now
}

func (h *history) step(tenant ci.TenantID) pending {
	h.runs++
	return pending{run: &ci.Run{ID: ci.RunID(fmt.Sprint("r", h.runs)), Tenant: tenant}, step: &ci.StepRun{ID: "s"}}
}

func (h *history) fail(p pending, agent ci.AgentID, message string) pending {
	p.step.Attempts = append(p.step.Attempts, &ci.Attempt{
		Number: len(p.step.Attempts) + 1, Agent: agent, AssignedAt: h.tick(), State: ci.AttemptRejected, Reason: ci.ReasonImagePull, Message: message,
	})
	return p
}

func (h *history) start(p pending, agent ci.AgentID) {
	a := &ci.Attempt{Number: len(p.step.Attempts) + 1, Agent: agent, AssignedAt: h.tick(), State: ci.AttemptRunning, RunningTime: h.now}
	p.step.Attempts = append(p.step.Attempts, a)
	for range 2 { // each later event of the attempt is observed too
		h.ledger.observe(p.run, p.step, a, h.tick())
	}
}

const refused = "dial tcp: connection refused"

// bounce fails a new step on a, and starts it on b.
func (h *history) bounce(tenant ci.TenantID, times int, message string) {
	for range times {
		h.start(h.fail(h.step(tenant), "a", message), "b")
	}
}

func TestBlame(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		play             func(*history)
		suspected, proof bool
	}{
		"two blames":                            {play: func(h *history) { h.bounce("t", 2, refused) }},
		"three rounds":                          {play: func(h *history) { h.bounce("t", 3, refused) }, suspected: true, proof: true},
		"an image that only the other host has": {play: func(h *history) { h.bounce("t", 5, "manifest unknown") }},
		"steps that then start on the same host": {play: func(h *history) {
			for range 5 {
				h.start(h.fail(h.step("t"), "a", refused), "a")
			}
		}},
		"the end of an outage is one round": {suspected: true, play: func(h *history) {
			var all []pending
			for range 10 {
				all = append(all, h.fail(h.step("t"), "a", refused))
			}
			for _, p := range all {
				h.start(p, "b")
			}
		}},
		"rare failures between starts": {suspected: true, play: func(h *history) {
			for range 5 {
				h.bounce("t", 1, refused)
				h.start(h.step("t"), "a")
			}
		}},
		"a witness that is blamed itself": {suspected: true, play: func(h *history) {
			h.start(h.fail(h.step("t"), "b", refused), "c")
			h.bounce("t", 3, refused)
		}},
		"one tenant fails while another starts": {play: func(h *history) {
			h.bounce("t", 2, refused)
			h.start(h.step("u"), "a")
			h.start(h.step("t"), "a")
			h.bounce("t", 1, refused)
		}},
		"two tenants fail while one starts": {suspected: true, play: func(h *history) {
			h.bounce("t", 2, refused)
			h.start(h.step("u"), "a")
			h.bounce("u", 1, refused)
		}},
		"old blames": {play: func(h *history) {
			h.bounce("t", 2, refused)
			h.now = h.now.Add(blameLife)
			h.bounce("t", 1, refused)
		}},
		"failures from before a withdrawal": {play: func(h *history) {
			all := []pending{h.fail(h.step("t"), "a", refused), h.fail(h.step("t"), "a", refused), h.fail(h.step("t"), "a", refused)}
			h.ledger.reset("a", h.tick())
			for _, p := range all {
				h.start(p, "b")
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := &history{ledger: ledger{}}
			c.play(h)
			suspected := h.ledger.suspicion("a", h.now) != nil
			proof := h.ledger.proof("a", h.now) != nil
			if suspected != c.suspected || proof != c.proof {
				t.Errorf("suspected %v and proof %v, want %v and %v", suspected, proof, c.suspected, c.proof)
			}
		})
	}
}
