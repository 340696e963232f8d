package hosting

import (
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/service"
)

func TestRolloutKeepsTheRulesOfEachDeployment(t *testing.T) {
	t.Parallel()
	w := newWorld(t, "a")
	w.deploy("v1", config(1))
	c := config(1)
	c.Egress = &service.Egress{}
	w.must(w.request(api, "hangs", service.Settings{Config: c}))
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
