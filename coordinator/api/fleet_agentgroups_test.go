package api

import (
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// zoned returns a fixture with three shared agents, and the agent "own" in a pool of tenant shop, whose admin is sue.
func zoned(t *testing.T) *fixture {
	t.Helper()
	b := newFixture(t)
	b.as("sue", ci.RoleAdmin, "shop")
	b.dedicatedAgent("own", "own", "shop")
	for name, tags := range map[string]map[string]string{
		"west-gpu": {"zone": "west", "gpu": "yes"}, "west": {"zone": "west"}, "east-gpu": {"zone": "east", "gpu": "yes"}, "own": {"zone": "west"},
	} {
		b.do(&state.RegisterAgent{Agent: ci.Agent{ID: ci.AgentID(name), Name: name, BootID: "b", Tags: tags}})
	}
	return b
}

func (b *fixture) drainedAgents() string {
	var drained []string
	for _, ag := range b.store.View().Agents() {
		if ag.Drain != nil {
			drained = append(drained, ag.Name)
		}
	}
	slices.Sort(drained)
	return strings.Join(drained, " ")
}

func (b *fixture) auditEntries(action string) int {
	b.t.Helper()
	res, err := b.admin.ListAudit(b.t.Context(), &pb.ListAuditRequest{Action: action})
	if err != nil {
		b.t.Fatal(err)
	}
	return len(res.GetEntries())
}

func TestDrainAndResumeAGroup(t *testing.T) {
	t.Parallel()
	gpu := map[string]string{"gpu": "yes"}
	for name, c := range map[string]struct {
		user     string
		selector *pb.AgentSelector
		want     string
	}{
		"a zone":           {"ada", &pb.AgentSelector{Zone: "west"}, "own west west-gpu"},
		"a pool":           {"ada", &pb.AgentSelector{Pool: "default"}, "east-gpu west west-gpu"},
		"a tag":            {"ada", &pb.AgentSelector{Tags: gpu}, "east-gpu west-gpu"},
		"a zone and a tag": {"ada", &pb.AgentSelector{Zone: "west", Tags: gpu}, "west-gpu"},
		"a tenant's zone":  {"sue", &pb.AgentSelector{Zone: "west"}, "own"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := zoned(t)
			count := len(strings.Fields(c.want))
			plan, err := b.fleet(c.user).DrainAgents(t.Context(), &pb.DrainAgentsRequest{Selector: c.selector, DryRun: true})
			if err != nil || len(plan.GetPlans()) != count || b.drainedAgents() != "" {
				t.Fatalf("a dry run returned %v, %v, and drained %q", plan, err, b.drainedAgents())
			}
			_, err = b.fleet(c.user).DrainAgents(t.Context(), &pb.DrainAgentsRequest{Selector: c.selector, IdempotencyKey: "one for all"})
			if err != nil || b.drainedAgents() != c.want || b.auditEntries("agent.drain") != count {
				t.Fatalf("drained %q with %d audit entries: %v", b.drainedAgents(), b.auditEntries("agent.drain"), err)
			}
			_, err = b.fleet(c.user).ResumeAgents(t.Context(), &pb.ResumeAgentsRequest{Selector: c.selector})
			if err != nil || b.drainedAgents() != "" || b.auditEntries("agent.resume") != count {
				t.Errorf("%q is still drained, with %d audit entries: %v", b.drainedAgents(), b.auditEntries("agent.resume"), err)
			}
		})
	}
}

func TestGroupsThatChangeNothing(t *testing.T) {
	t.Parallel()
	b := zoned(t)
	drain := func(user string, selector *pb.AgentSelector) error {
		_, err := b.fleet(user).DrainAgents(t.Context(), &pb.DrainAgentsRequest{Selector: selector})
		return err
	}
	wantErr(t, "no selector", drain("ada", nil), ci.Invalid, "name an agent")
	wantErr(t, "no match", drain("ada", &pb.AgentSelector{Zone: "north"}), ci.NotFound, "the zone north")
	wantErr(t, "a tag without a value", drain("ada", &pb.AgentSelector{Tags: map[string]string{"gpu": ""}}), ci.NotFound, "the tag gpu=")
	wantErr(t, "the shared pool", drain("sue", &pb.AgentSelector{Pool: "default"}), ci.NotFound, "that you administer")
	wantErr(t, "a shared agent", drain("sue", &pb.AgentSelector{Agent: "west"}), ci.Forbidden, "serves every tenant")
	if b.drainedAgents() != "" {
		t.Errorf("drained %q", b.drainedAgents())
	}

	b.do(&state.DrainAgent{ID: "east-gpu", Stop: true})
	east := &pb.AgentSelector{Zone: "east"}
	res, err := b.fleet("ada").ResumeAgents(t.Context(), &pb.ResumeAgentsRequest{Selector: east})
	if err != nil || len(res.GetSkipped()) != 1 || drain("ada", east) != nil || !b.store.View().Agent("east-gpu").Drain.Stop {
		t.Errorf("an agent that was asked to stop: %v, %v", res, err)
	}
}
