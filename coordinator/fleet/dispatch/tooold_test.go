package dispatch

import (
	"bytes"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

var baseline = wire.CapabilityNames(ci.BaselineCapabilities())

// release7 is what an agent of 0.7.0 always declares.
var release7 = slices.DeleteFunc(slices.Clone(baseline), func(name string) bool { return name == "workspaces" || name == "required_caches" })

func TestTooOldAgentIsRefused(t *testing.T) {
	t.Parallel()
	for name, capabilities := range map[string][]string{"0.1.0": nil, "0.7.0": release7} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newFixture(t)
			a := b.agent("a1")
			req := a.registerRequest()
			req.Name, req.Version, req.Capabilities = "builder", "9.9.9-test", capabilities
			for range 20 { // more than the rate limit of registrations, which must not hide the remedy
				_, err := a.client.Register(t.Context(), req)
				// Old agents exit on some errors of the kinds Conflict and Forbidden.
				if ci.KindOf(err) != ci.Unsupported {
					t.Fatalf("got %v, want Unsupported", err)
				}
				for _, want := range []string{"builder", "9.9.9-test", "stop all nodes and upgrade them together, or upgrade to 0.8.0 first", "on its host is enough"} {
					if !strings.Contains(err.Error(), want) {
						t.Fatalf("%q lacks %q", err, want)
					}
				}
			}
			if b.store.View().Agent("a1") != nil {
				t.Error("the agent is stored")
			}
		})
	}
}

func TestRefusalIsLoggedOnceForEachAgent(t *testing.T) {
	t.Parallel()
	var logged bytes.Buffer
	s := New(Config{Log: slog.New(slog.NewTextHandler(&logged, nil))})
	for _, id := range []ci.AgentID{"a1", "a2", "a1", "a2"} {
		_ = s.refuseTooOld(t.Context(), &ci.Agent{ID: id})
	}
	if got := strings.Count(logged.String(), ci.UpgradeRemedy); got != 2 {
		t.Errorf("got %d refusals, want 2:\n%s", got, &logged)
	}
}

func TestSessionFromBeforeTheUpgrade(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.do(&state.RegisterAgent{Agent: ci.Agent{ID: "a1", Name: "a1", BootID: "b", Slots: 1, Capabilities: wire.CapabilitiesFrom(release7)}})
	a := b.agent("a1")

	_, err := a.client.Heartbeat(t.Context(), &pb.HeartbeatRequest{Incarnation: 1, Capabilities: release7})
	if ci.KindOf(err) != ci.Conflict || fieldOf(err) != FieldSession {
		t.Errorf("an old agent got %v, and so does not register again", err)
	}

	res, err := a.client.Heartbeat(t.Context(), &pb.HeartbeatRequest{Incarnation: 1, Capabilities: baseline})
	if err != nil || !res.GetKnown() || b.store.View().Agent("a1").TooOld() {
		t.Errorf("a current agent with an old row got %v, %v", res, err)
	}
}

func TestReplacedSessionNamesTheSuccessorsBoot(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	a := b.registered("a1")
	b.do(&state.RegisterAgent{Agent: ci.Agent{ID: "a1", Name: "a1", BootID: "second-boot", Slots: 1}})
	_, err := a.client.Accept(t.Context(), &pb.AcceptRequest{Incarnation: a.incarnation})
	replaced, ok := errors.AsType[*wire.ReplacedError](err)
	if !ok || replaced.BootID != "second-boot" || fieldOf(err) != FieldIncarnation {
		t.Fatalf("got %#v", err)
	}
	if !strings.Contains(err.Error(), "second-boot") {
		t.Errorf("an agent of 0.8.0 finds no boot ID in %q", err)
	}
}
