package api

import (
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

var testAPI = service.Key{Environment: "test", Service: "api"}

func (b *fixture) showAPI() *pb.Service {
	b.t.Helper()
	return ask(b, "HostingService/GetService", `{"environment":"test"}`, &pb.GetServiceResponse{}).GetService()
}

// wantWarnings checks that there is one warning for each text, in order.
func wantWarnings(t *testing.T, what string, got []string, want ...string) {
	t.Helper()
	ok := len(got) == len(want)
	for i := 0; ok && i < len(want); i++ {
		ok = strings.Contains(got[i], want[i])
	}
	if !ok {
		t.Errorf("%s: warnings %q, want %q", what, got, want)
	}
}

// reportAPI reports on the only instance of api as its host.
func (b *fixture) reportAPI(status service.Status) {
	b.t.Helper()
	report := service.InstanceReport{ID: b.store.View().Service(testAPI).Instances[0].ID, Key: testAPI, Status: status}
	b.do(&state.ReportHost{Agent: "a1", Incarnation: 1, Report: service.Report{Partial: true, Instances: []service.InstanceReport{report}}})
}

func TestConfigurationWarnings(t *testing.T) {
	t.Parallel()
	b := hostingBed(t)
	env := *b.store.View().Environment("test")
	env.Certificate = &service.Certificate{Names: []string{"*.test.localhost", "*.Shop.example"}, NotAfter: time.Now().AddDate(1, 0, 0)}
	b.do(&state.PutEnvironment{Environment: env})
	for keys, want := range map[string][]string{
		"port: 80, hosts: www.shop.example":                 nil,
		"port: 80, hosts: [shop.example, a.b.shop.example]": {"does not cover shop.example", "does not cover a.b.shop.example"},
		"port: 6379":                   {"usually Redis"},
		"port: 6379, protocol: tcp":    nil,
		"port: 6379, health: /up":      nil,
		"before: up, volumes: 'db:/d'": nil,
	} {
		b.rollOut("test", keys, 0)
		wantWarnings(t, keys, b.showAPI().GetWarnings(), want...)
	}
}

func TestVolumeWarnings(t *testing.T) {
	t.Parallel()
	b := hostingBed(t)
	b.rollOut("test", "volumes: 'old:/d'", 1)
	volume := service.VolumeReport{ID: "vol", Key: testAPI, Name: "old", Tenant: ci.DefaultTenant}
	b.do(&state.ReportHost{Agent: "a1", Incarnation: 1, Report: service.Report{Partial: true, Volumes: []service.VolumeReport{volume}}})
	wantWarnings(t, "mounted", b.showAPI().GetWarnings())
	b.rollOut("test", "volumes: 'old:/e'", 1)
	wantWarnings(t, "moved", b.showAPI().GetWarnings(), "volume old has moved from /d to /e")
	const renamed = `{"environment":"test","image":"api:1","service_yaml":"{service: api, deploy: {volumes: 'new:/e'}}"}`
	waiting := ask(b, "DeployService/Deploy", renamed, &pb.DeployResponse{}).GetPromotion()
	if waiting.GetState() != "waiting" {
		t.Fatalf("with a renamed volume, the promotion is %s", waiting.GetState())
	}
	ask(b, "DeployService/Deploy", `{"environment":"test","service":"api","release":"r3"}`, &pb.DeployResponse{})
	b.endRollout("test", 1)
	wantWarnings(t, "left behind", b.showAPI().GetWarnings(), "`slipway volume rm test/api/old`")
}

func TestPromotionsWarnAboutPeers(t *testing.T) {
	t.Parallel()
	b := hostingBed(t)
	const request, want = `{"environment":"live","service":"api","release":"r1"}`, "peer db is not deployed in live"
	const first = `{"environment":"test","image":"a","service_yaml":"{service: api, deploy: {}, peers: [db]}"}`
	ask(b, "DeployService/Deploy", first, &pb.DeployResponse{})
	wantWarnings(t, "plan", ask(b, "PromotionService/PlanPromotion", request, &pb.PlanPromotionResponse{}).GetWarnings(), want)
	wantWarnings(t, "promote", ask(b, "PromotionService/Promote", request, &pb.PromoteResponse{}).GetPromotion().GetWarnings(), want)
	ask(b, "DeployService/Deploy", `{"environment":"live","image":"a","service_yaml":"{service: db, deploy: {}}"}`, &pb.DeployResponse{})
	wantWarnings(t, "with the peer", ask(b, "PromotionService/PlanPromotion", request, &pb.PlanPromotionResponse{}).GetWarnings())
}

func TestHostsReportWarningsAndRestarts(t *testing.T) {
	t.Parallel()
	b := hostingBed(t)
	b.rollOut("test", "", 1)
	status := service.Status{State: service.StateHealthy, Warnings: "first\nsecond"}
	for i := range service.MaxExits + 1 {
		status.Restarted(time.Unix(int64(i), 0), "out of memory")
	}
	b.reportAPI(status)
	s := b.showAPI()
	wantWarnings(t, "service", s.GetWarnings(), "first", "second")
	deployment := ask(b, "HostingService/GetDeployment", `{"environment":"test"}`, &pb.GetDeploymentResponse{})
	wantWarnings(t, "deployment", deployment.GetWarnings(), "first", "second")
	restarts := s.GetInstances()[0].GetRecentRestarts()
	if len(restarts) != service.MaxExits || restarts[0].GetAt().GetSeconds() != service.MaxExits ||
		restarts[0].GetReason() != "out of memory" {
		t.Errorf("restarts: %v", restarts)
	}

	stopAndReplace := func(killed bool) {
		b.reportAPI(service.Status{State: service.StateHealthy, Routed: true})
		s := b.store.View().Service(testAPI)
		in := s.Instances[0]
		in.Want = service.WantStop
		b.do(&state.ReconcileService{Key: testAPI, Version: s.Version, Instances: []service.Instance{in}})
		b.reportAPI(service.Status{State: service.StateStopped, Killed: killed})
		b.rollOut("test", "", 1)
	}
	stopAndReplace(true)
	wantWarnings(t, "after SIGKILL", b.showAPI().GetWarnings(), "deployment 1 did not exit within 10s")
	stopAndReplace(false)
	wantWarnings(t, "after a clean stop", b.showAPI().GetWarnings())
}

func TestRollbackSkipsRestarts(t *testing.T) {
	t.Parallel()
	b := hostingBed(t)
	b.rollOut("test", "env: {V: good}", 1)
	b.rollOut("test", "env: {V: bad}", 1)
	ask(b, "HostingService/RestartService", `{"environment":"test"}`, &pb.RestartServiceResponse{})
	b.do(&state.ReconcileService{Key: testAPI, Version: b.store.View().Service(testAPI).Version, Phase: service.PhaseSucceeded})
	if got := b.showAPI().GetRollbackTarget(); got != 1 {
		t.Errorf("the rollback target is deployment %d", got)
	}
	if got := ask(b, "DeployService/Rollback", `{"environment":"test"}`, &pb.RollbackResponse{}); got.GetPromotion().GetRelease() != "r1" {
		t.Errorf("rollback: %v", got)
	}
}
