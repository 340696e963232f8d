package api

import (
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestRollbackThatRemovesEgressRulesWarns(t *testing.T) {
	t.Parallel()
	b := hostingBed(t)
	succeed := func() {
		s := b.store.View().Service(testAPI)
		b.do(&state.ReconcileService{Key: s.Key, Version: s.Version, Phase: service.PhaseSucceeded})
	}
	b.rollOut("test", "port: 80", 0)
	first := b.store.View().Deployment(testAPI, 1)
	const restricted = `{"environment":"test","image":"api:1","service_yaml":"service: api\ndeploy: {port: 80}\negress: none"}`
	ask(b, "DeployService/Deploy", restricted, &pb.DeployResponse{})
	succeed()
	wantWarnings(t, "with rules", b.showAPI().GetWarnings())

	b.do(&state.StartDeployment{ID: "back", Key: testAPI, Kind: service.KindRollback, Release: first.Release})
	succeed()
	wantWarnings(t, "after the rollback", b.showAPI().GetWarnings(), "removes the service's egress rules")
}
