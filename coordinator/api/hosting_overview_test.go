package api

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// serve gives a tenant a service in beta that has no healthy instance.
func (b *fixture) serve(tenant ci.TenantID, name string, config service.Config) {
	b.t.Helper()
	key := service.Key{Environment: "beta", Service: name}
	config.Replicas = 1
	file := service.File{Service: name, Default: service.Settings{Config: config}}
	b.do(&state.CreateRelease{Release: service.Release{ID: "rel-" + name, Tenant: tenant, Image: "api:1", File: file}})
	b.do(&state.StartDeployment{ID: "dep-" + name, Key: key, Kind: service.KindDeploy, Release: "rel-" + name})
	b.do(&state.ReconcileService{Key: key, Version: b.store.View().Service(key).Version, Phase: service.PhaseSucceeded})
}

func TestPeersHideOtherTenants(t *testing.T) {
	t.Parallel()
	b, _ := seedShop(t)
	b.serve("shop", "open", service.Config{Allow: []string{"mine/web"}})
	b.serve("shop", "closed", service.Config{})
	b.serve("mine", "web", service.Config{Allow: []string{"shop/lurker"}, Peers: []service.Peer{
		{Name: "open", Tenant: "shop"}, {Name: "closed", Tenant: "shop"}, {Name: "absent"}, {Name: "pay", URL: "https://pay.test/v1?key=k"},
	}})
	b.serve("shop", "lurker", service.Config{Peers: []service.Peer{{Name: "web", Tenant: "mine"}}})
	b.serve("mine", "cron", service.Config{Peers: []service.Peer{{Name: "web"}}})

	for user, want := range map[string][]string{
		"mia": {"absent unavailable", "closed unavailable", "open connected", "pay pay.test", "cron cron down", "shop/lurker allowed"},
		"ada": {"absent unavailable", "closed closed refused", "open open down", "pay pay.test", "cron cron down", "lurker lurker down"},
	} {
		code, body := b.post("/slipway.v1.OverviewService/GetServiceOverview", "secret-"+user, `{"service":"web"}`)
		res := &pb.GetServiceOverviewResponse{}
		if err := protojson.Unmarshal([]byte(body), res); code != http.StatusOK || err != nil {
			t.Fatalf("%d %s", code, body)
		}
		var got []string
		for _, p := range slices.Concat(res.GetEnvironments()[0].GetCalls(), res.GetEnvironments()[0].GetCallers()) {
			got = append(got, strings.Join(strings.Fields(fmt.Sprintln(p.GetName(), p.GetService(), p.GetState(), p.GetHost())), " "))
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s sees %q, want %q", user, got, want)
		}
	}
}

func TestDefaultReleaseThatFailedIsWarnedOf(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.hostShop()
	key := service.Key{Environment: "beta", Service: "shop-api"}
	b.do(&state.VerifyDeployment{Key: key, Number: 1, Outcome: service.VerificationFailed})
	const body, want = `{"environment":"beta","service":"shop-api"}`, "the newest release, r1, failed in beta"
	plan := ask(b, "PromotionService/PlanPromotion", body, &pb.PlanPromotionResponse{})
	promoted := ask(b, "PromotionService/Promote", body, &pb.PromoteResponse{})
	for _, warnings := range [][]string{plan.GetWarnings(), promoted.GetPromotion().GetWarnings()} {
		if !strings.Contains(fmt.Sprint(warnings), want) {
			t.Errorf("the warnings are %q, want %q", warnings, want)
		}
	}
}

func TestAttentionSaysWhyAnActionIsRefused(t *testing.T) {
	t.Parallel()
	b, _ := seedShop(t)
	b.as("vic", ci.RoleViewer, "mine")
	b.serve("shop", "other", service.Config{})
	b.serve("mine", "web", service.Config{})
	_, refused := b.post("/slipway.v1.DeployService/Rollback", "secret-mia", `{"environment":"beta","service":"web"}`)
	for user, want := range map[string]string{"vic": "needs the role member", "mia": "no earlier good deployment"} {
		_, body := b.post("/slipway.v1.OverviewService/ListAttention", "secret-"+user, `{}`)
		res := &pb.ListAttentionResponse{}
		if err := protojson.Unmarshal([]byte(body), res); err != nil || len(res.GetItems()) != 1 {
			t.Fatalf("%s sees %s", user, body)
		}
		item := res.GetItems()[0]
		refusal := item.GetActions()[0].GetRefusal()
		if item.GetTitle() != "web is down in beta with r1" || item.GetMine() || !strings.Contains(refusal, want) {
			t.Errorf("%s sees %s, want a refusal with %q", user, body, want)
		}
		if user == "mia" && !strings.Contains(refused, refusal) {
			t.Errorf("the call answers %s, and its action says %q", refused, refusal)
		}
	}
}

func TestTheLatestResultOfAScheduledJobNeedsAttention(t *testing.T) {
	t.Parallel()
	job := func(name string, next time.Time, states ...service.JobState) *service.Job {
		j := &service.Job{Key: service.Key{Environment: "prod", Service: "web"}, Name: name, Next: next}
		for _, s := range states {
			j.Runs = append(j.Runs, service.JobRun{State: s})
		}
		return j
	}
	next := time.Unix(1000, 0)
	items := failingJobs([]*service.Job{
		job("recovered", next, service.JobSucceeded, service.JobFailed),
		job("cleanup", next, service.JobRunning, service.JobCanceled, service.JobTimedOut, service.JobSucceeded),
		job("manual", time.Time{}, service.JobFailed),
		job("new", next),
	})
	if len(items) != 1 || items[0].Title != "the job cleanup failed in prod" || !items[0].Failure {
		t.Errorf("it needs attention for %v", items)
	}
}

func TestAPlannedStopIsNoFailure(t *testing.T) {
	t.Parallel()
	b, _ := seedShop(t)
	b.serve("mine", "web", service.Config{Volumes: []service.Mount{{Name: "data", Path: "/data"}}})
	key := service.Key{Environment: "beta", Service: "web"}
	b.do(&state.StartJob{ID: "repair", Key: key, Job: service.OneOff, Deployment: 1, Command: []string{"fsck"}, Volumes: true})
	items := ask(b, "OverviewService/ListAttention", `{"service":"web"}`, &pb.ListAttentionResponse{}).GetItems()
	if len(items) != 1 || items[0].GetKind() != "maintenance" || items[0].GetFailure() || len(items[0].GetActions()) > 0 {
		t.Errorf("it needs attention for %v", items)
	}
}
