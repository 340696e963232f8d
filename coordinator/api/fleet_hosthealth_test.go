package api

import (
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestBrokenHostBeyondTheLimitGetsAWarning(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	for _, id := range []ci.AgentID{"first", "second", "good"} {
		b.do(&state.RegisterAgent{Agent: ci.Agent{ID: id, Name: string(id), BootID: "b"}})
	}
	now := time.Now()
	history := &fleetHistory{finished: map[ci.AgentID][]stepAttempt{}}
	for fence := range uint64(minBlames) {
		rejected := &ci.Attempt{Number: 1, Fence: fence, Agent: "second", State: ci.AttemptRejected, Reason: ci.ReasonCheckout, FinishedAt: now}
		witness := &ci.Attempt{Number: 2, Agent: "good", State: ci.AttemptSucceeded}
		r := &ci.Run{Steps: []*ci.StepRun{{ID: "s", Attempts: []*ci.Attempt{rejected, witness}}}}
		history.finished["second"] = append(history.finished["second"], stepAttempt{r, "s", rejected})
	}
	b.do(&state.WithdrawAgent{ID: "first"})
	v := b.api.cfg.Store.View()
	if warnings := sparedHosts(v, history, now); len(warnings) != 1 || !strings.Contains(warnings["second"], "last 3 steps") {
		t.Errorf("the warnings are %v", warnings)
	}

	passed := &ci.Attempt{Fence: minBlames, Agent: "second", State: ci.AttemptSucceeded}
	history.finished["second"] = append(history.finished["second"], stepAttempt{Attempt: passed})
	if warnings := sparedHosts(v, history, now); len(warnings) != 0 {
		t.Errorf("after the host has run a step, the warnings are %v", warnings)
	}
}

func TestOnlyTheTenantSeesTheErrorOfAWithdrawal(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	for _, id := range []ci.AgentID{"bad", "good"} {
		b.do(&state.RegisterAgent{Agent: ci.Agent{ID: id, Name: string(id), BootID: "b"}})
	}
	b.do(&state.WithdrawAgent{ID: "bad", Withdrawal: ci.Withdrawal{Tenant: "shop", Reason: ci.ReasonCheckout, Detail: "shop/secret-project"}})
	v := b.api.cfg.Store.View()
	for tenant, sees := range map[ci.TenantID]bool{"": true, "shop": true, "other": false} {
		who := Caller{Tenant: tenant}
		for _, text := range []string{agentMessage(v, who, v.Agent("bad")).String(), strings.Join(unhealthyHostWarnings(v, who), "")} {
			if strings.Contains(text, "secret-project") != sees || !strings.Contains(text, "cannot check out") {
				t.Errorf("tenant %q sees %s", tenant, text)
			}
		}
	}
}

func TestOnlyAFaultyRefusalIsAWarning(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		refusal, state string
		warnings       int
	}{
		"a full disk":       {"the disk is full", "refusing", 1},
		"a single-use host": {"it is about to end: it has taken its steps", "draining", 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newFixture(t)
			b.do(&state.RegisterAgent{Agent: ci.Agent{ID: "host", Name: "host", BootID: "b"}})
			before := b.store.View().EventsEnd()
			b.do(&state.AgentRefuses{ID: "host", Incarnation: 1, Why: c.refusal})
			v := b.store.View()
			got := agentMessage(v, Caller{}, v.Agent("host")).GetState()
			warnings := unhealthyHostWarnings(v, Caller{})
			if got != c.state || len(warnings) != c.warnings {
				t.Errorf("the host is %s, with the warnings %v", got, warnings)
			}
			var event ci.Event
			v.Events(before, func(_ state.EventCursor, _ time.Time, e *ci.Event) bool {
				event = *e
				return true
			})
			if event.Kind != ci.EventAgentChanged || event.State != "ready" {
				t.Errorf("the event differs from that of released versions: %+v", event)
			}
		})
	}
}
