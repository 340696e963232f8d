package hosting

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"
)

func TestNoInstanceRunsWithoutItsEgressRules(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]service.Config{"stateless": config(1), "pinned by a volume": withVolume(config(1))} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, "a")
			w.deploy("v1", c)
			stopped := func(after string) {
				t.Helper()
				w.settle()
				if s := w.view().Service(api); len(s.Instances) > 0 || !strings.Contains(s.Waiting, "capability egress") {
					t.Fatalf("after %s: %+v", after, s)
				}
			}
			w.must(&state.ApplyPolicy{Policy: policy.Policy{Name: "net", Egress: &service.Egress{}}, Text: "net"})
			stopped("a new policy")
			w.must(&state.SetCapabilities{ID: "a0", Incarnation: 1, Capabilities: ci.Capabilities()})
			w.settle()
			w.wantServing("v1")
			w.must(&state.SetCapabilities{ID: "a0", Incarnation: 1, Capabilities: []ci.Capability{ci.CapProcesses}})
			stopped("a downgrade")
		})
	}
}

func TestRolloutKeepsTheRulesOfEachDeployment(t *testing.T) {
	t.Parallel()
	w := newWorld(t, "a")
	w.deploy("v1", config(1))
	c := config(1)
	c.Egress = &service.Egress{}
	w.must(w.request(api, "hangs", service.Settings{Config: c}))
	w.settle()
	w.wantServing("v1") // on an agent that could not run the new release

	w.must(&state.SetCapabilities{ID: "a0", Incarnation: 1, Capabilities: ci.Capabilities()})
	w.settle()
	limits := w.view().Entry(w.view().Agent("a0"), api, true).Route.Egress
	if old, listed := limits.Earlier[1]; limits.Own.String() != "none" || !listed || old != nil {
		t.Fatalf("during the rollout: %+v", limits)
	}
	for w.view().Service(api).Target != 0 {
		w.advance()
		w.settle()
	}
	if limits := state.EgressOf(w.view(), api); limits != nil {
		t.Errorf("after the failed rollout: %+v", limits)
	}
}

func TestBlockedConnectionsAreBounded(t *testing.T) {
	t.Parallel()
	w := newWorld(t, "a")
	w.deploy("v1", config(1))
	report := func(at int64, firstPort int) (changed bool) {
		blocked := service.BlockedReport{Key: api}
		for port := firstPort; port < firstPort+100; port++ {
			to := service.EgressRule{Network: "192.0.2.1/32", Protocol: "tcp", From: port, To: port}
			blocked.Connections = append(blocked.Connections, service.BlockedConnection{To: to, At: at})
		}
		news, changed := w.view().News(w.view().Agent("a0"), &service.Report{Partial: true, Blocked: []service.BlockedReport{blocked}})
		w.must(&state.ReportHost{Agent: "a0", Incarnation: 1, Report: news})
		return changed
	}
	if !report(1000, 1) || report(1030, 1) || report(1030, 500) || !report(1100, 500) {
		t.Error("a port scan must cause one log entry a minute")
	}
	if kept := w.view().Service(api).Blocked; len(kept) != service.MaxBlocked || kept[0].To.From != 500 || kept[0].Agent != "a0" {
		t.Errorf("%+v", kept)
	}
}
