package api

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestDrainPlanOfInstances(t *testing.T) {
	t.Parallel()
	const withVolume = "port: 80, volumes: [{name: data, path: /data}]"
	for name, c := range map[string]struct {
		keys     string
		selector *pb.AgentSelector
		want     string
	}{
		"another host remains":  {"port: 80", &pb.AgentSelector{Agent: "host"}, "instance moves: "},
		"all hosts are drained": {"port: 80", &pb.AgentSelector{Pool: "default"}, "instance stays: no other host"},
		"it has a volume":       {withVolume, &pb.AgentSelector{Agent: "host"}, "instance stays: data moves only with --move-data"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := hostingBed(t)
			b.do(&state.RegisterAgent{Agent: ci.Agent{ID: "a2", Name: "spare", BootID: "b", Slots: 1}})
			b.do(&state.ReportHost{Agent: "a2", Incarnation: 1, Report: service.Report{Host: &service.Host{Address: "host:7073"}}})
			b.rollOut("test", c.keys, 1)
			res, err := b.fleet("ada").DrainAgents(t.Context(), &pb.DrainAgentsRequest{Selector: c.selector, DryRun: true})
			if err != nil {
				t.Fatal(err)
			}
			effect := res.GetPlans()[0].GetEffects()[0]
			if got := effect.GetKind() + " " + effect.GetOutcome() + ": " + effect.GetDetail(); !strings.HasPrefix(got, c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}

			b.as("sue", ci.RoleAdmin, "shop")
			seen, err := b.fleet("sue").InspectAgent(t.Context(), &pb.InspectAgentRequest{Agent: "host"})
			if err != nil || seen.GetOtherInstances() != 1 || strings.Contains(seen.String(), "test/api") || len(seen.GetInstances()) > 0 {
				t.Errorf("another tenant sees %v, %v", seen, err)
			}
		})
	}
}
