package metrics

import (
	"context"
	"errors"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/metric"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"
)

func newMetrics(t *testing.T, cfg Config) (*state.Store, *Metrics) {
	t.Helper()
	s := state.New()
	apply(t, s, &state.InitCluster{ID: "c1", Seed: []byte("s")}, &state.CreateTenant{Tenant: ci.Tenant{ID: "shop"}}, &state.CreateTenant{Tenant: ci.Tenant{ID: "till"}})
	cfg.Set, cfg.Source, cfg.Raft = metric.New(), s, func() Raft { return Raft{} }
	cfg.Now = func() ci.ClusterTime { return ci.ClusterTime(90 * time.Second) }
	return s, New(cfg)
}

func wantLines(t *testing.T, m *Metrics, lines ...string) {
	t.Helper()
	got := scrape(m.cfg.Set)
	for _, line := range lines {
		if !strings.Contains(got, "\n"+line+"\n") {
			t.Errorf("lacks %s", line)
		}
	}
	if strings.Contains(got, "private") {
		t.Error("a label has the name of a repository or service")
	}
	if t.Failed() {
		t.Fatal(got)
	}
}

func wantAtLeast(t *testing.T, m *Metrics, series string, least float64) {
	t.Helper()
	found := regexp.MustCompile(regexp.QuoteMeta(series) + ` (\S+)`).FindStringSubmatch(scrape(m.cfg.Set))
	if found == nil {
		t.Fatalf("lacks %s", series)
	}
	if value, err := strconv.ParseFloat(found[1], 64); err != nil || value < least {
		t.Errorf("%s is %s, want at least %g", series, found[1], least)
	}
}

func TestForgeMetrics(t *testing.T) {
	t.Parallel()
	s, m := newMetrics(t, Config{})
	apply(t, s,
		&state.PutForge{Forge: ci.Forge{Name: "hub"}},
		&state.LinkRepo{Repo: ci.Repo{ID: "r1", Tenant: "shop", Forge: "hub", ForgeID: 7, Name: "acme/private"}},
		&state.LinkRepo{Repo: ci.Repo{ID: "r2", Tenant: "till", Forge: "hub", ForgeID: 7, Name: "acme/private"}},
		&state.LinkRepo{Repo: ci.Repo{ID: "r3", Tenant: "shop", Name: "https://example.com/private"}},
		&state.AddDelivery{Delivery: ci.Delivery{Repo: "r1"}}, &state.AddDelivery{Delivery: ci.Delivery{Repo: "r2"}},
		&state.AdvanceRepo{ID: "r1", Heads: []ci.Head{{Ref: "refs/heads/private", Commit: "c"}}, Statuses: []ci.Check{{Name: "private"}}},
		&state.SetRepoError{ID: "r3", Text: "private is unavailable"},
		&state.PutPull{Link: "r1", Pull: policy.Pull{Number: 1, State: policy.PullTesting, QueuedAt: time.Now().Add(-time.Hour)}},
		&state.PutPull{Link: "r1", Pull: policy.Pull{Number: 2, State: policy.PullQueued, QueuedAt: time.Now()}},
		&state.PutPull{Link: "r1", Pull: policy.Pull{Number: 3, State: policy.PullWaiting}},
	)
	wantLines(t, m,
		`slipway_repo_links{forge="hub"} 2`, `slipway_repo_links_failing{forge="git",operation="read"} 1`, `slipway_repo_links_failing{forge="hub",operation="read"} 0`,
		`slipway_deliveries_pending{forge="hub"} 2`, `slipway_deliveries_oldest_seconds{forge="git"} 0`,
		`slipway_reports_pending{forge="hub"} 1`, `slipway_reports_oldest_seconds{forge="hub"} 90`,
		`slipway_merge_queue_depth{tenant="shop"} 2`,
	)
	wantAtLeast(t, m, `slipway_merge_queue_oldest_seconds{tenant="shop"}`, 3600)
	wantAtLeast(t, m, `slipway_deliveries_oldest_seconds{forge="hub"}`, 1e-9)
}

func TestServiceMetrics(t *testing.T) {
	t.Parallel()
	s, m := newMetrics(t, Config{})
	w := s.Watch()
	defer w.Close()
	key := service.Key{Environment: "prod", Service: "private"}
	const labels = `{environment="prod",tenant="shop"} `
	// Changes are counted twice to show that a repeated notification counts nothing.
	do := func(ops ...state.Op) {
		t.Helper()
		apply(t, s, ops...)
		m.outcomes.update(s.View(), w.Changed())
		m.outcomes.update(s.View(), state.Changes{All: true})
	}
	end := func(phase service.Phase, instances ...service.Instance) {
		t.Helper()
		do(&state.ReconcileService{Key: key, Version: s.View().Service(key).Version, Phase: phase, Instances: instances})
	}
	file := service.File{Service: key.Service, Default: service.Settings{Config: service.Config{Replicas: 2}}}
	do(&state.RegisterAgent{Agent: ci.Agent{ID: "g1", Name: "g1", BootID: "b", Slots: 1}},
		&state.PutEnvironment{Environment: service.Environment{Name: "prod", Tier: service.TierProduction}, Create: true},
		&state.CreateRelease{Release: service.Release{ID: "rel", Tenant: "shop", Image: "img", File: file}},
		&state.StartDeployment{ID: "d1", Key: key, Kind: service.KindDeploy, Release: "rel"})
	wantLines(t, m, `slipway_environment_info{environment="prod",tier="production"} 1`, `slipway_rollouts`+labels+`1`,
		`slipway_deployments_total{environment="prod",outcome="failed",tenant="shop"} 0`)
	wantAtLeast(t, m, `slipway_rollout_oldest_seconds{environment="prod",tenant="shop"}`, 1e-9)

	end(service.PhaseSucceeded, service.Instance{ID: "i", Deployment: 1, Agent: "g1", Want: service.WantRun, Status: service.Status{State: service.StateHealthy}})
	wantLines(t, m, `slipway_rollouts`+labels+`0`, `slipway_services{environment="prod",health="degraded",tenant="shop"} 1`,
		`slipway_service_instances{environment="prod",state="desired",tenant="shop"} 2`, `slipway_service_instances{environment="prod",state="healthy",tenant="shop"} 1`)

	do(&state.StartDeployment{ID: "d2", Key: key, Kind: service.KindRestart})
	end(service.PhaseFailed)
	do(&state.StartDeployment{ID: "d3", Key: key, Kind: service.KindRollback, Restores: 1})
	end(service.PhaseSucceeded)
	request := func(id string) promotion.Request {
		return promotion.Request{ID: id, Key: key, Via: promotion.ViaPromote, Release: "rel"}
	}
	closed := promotion.Decision{Verdict: policy.Verdict{Conditions: []policy.Condition{{Why: "0 of 1 approvals"}}}}
	do(&state.RequestPromotion{Request: request("p1"), Decision: closed, Refuse: true}, &state.RequestPromotion{Request: request("p2"), Decision: closed})
	wantLines(t, m, `slipway_services{environment="prod",health="down",tenant="shop"} 1`, `slipway_rollbacks_total`+labels+`1`,
		`slipway_deployments_total{environment="prod",outcome="failed",tenant="shop"} 1`, `slipway_deployments_total{environment="prod",outcome="succeeded",tenant="shop"} 2`,
		`slipway_promotions_total{environment="prod",outcome="refused",tenant="shop"} 1`, `slipway_promotions{environment="prod",state="waiting",tenant="shop"} 1`)

	// A restarted process replays the log, and must not count the history again.
	restarted := New(Config{Set: metric.New(), Source: s, Now: m.cfg.Now, Raft: m.cfg.Raft})
	restarted.outcomes.update(s.View(), state.Changes{All: true})
	wantLines(t, restarted, `slipway_rollbacks_total`+labels+`0`)
}

func TestMemoryFull(t *testing.T) {
	t.Parallel()
	warnings := []string{"one tenant", "all tenants"}
	_, m := newMetrics(t, Config{MemoryWarnings: func() []string { return warnings }})
	wantLines(t, m, `slipway_memory_full 1`)
	warnings = nil
	wantLines(t, m, `slipway_memory_full 0`)
}

func TestMemberMetrics(t *testing.T) {
	t.Parallel()
	_, m := newMetrics(t, Config{MissingKeys: func() []string { return []string{"private"} }, StoreProblem: func() error { return errors.New("down") }})
	for _, err := range []error{nil, ci.Errorf(ci.NotFound, "private"), ci.Errorf(ci.Unavailable, "no key"), context.Canceled} {
		m.SecretsReleased(ToStep, err)
	}
	for _, status := range []int{http.StatusAccepted, http.StatusUnauthorized, http.StatusBadRequest, http.StatusRequestEntityTooLarge} {
		m.WebhookAnswered(status)
	}
	wantLines(t, m, `slipway_secret_keys_missing 1`, `slipway_object_store_up 0`, `slipway_snapshot_saved_timestamp_seconds 0`,
		`slipway_secret_releases_total{consumer="step",result="released"} 1`, `slipway_secret_releases_total{consumer="step",result="refused"} 1`,
		`slipway_secret_releases_total{consumer="step",result="failed"} 1`, `slipway_secret_releases_total{consumer="instance",result="failed"} 0`,
		`slipway_webhook_requests_total{result="accepted"} 1`, `slipway_webhook_requests_total{result="bad_signature"} 1`, `slipway_webhook_requests_total{result="invalid"} 2`)
}

func TestUndeliveredNotifications(t *testing.T) {
	t.Parallel()
	s, m := newMetrics(t, Config{})
	target := ci.NotifyTarget{Kind: ci.NotifyWebhook, Address: "https://hooks.invalid", Events: []ci.NotifyEvent{ci.NotifyRunFinished}}
	hash, parts, err := state.PackWorkflow(&ci.Workflow{Steps: []ci.Step{{ID: "a"}}, Notify: []ci.NotifyTarget{target}})
	if err != nil {
		t.Fatal(err)
	}
	apply(t, s, &parts[0], &state.CreateRun{Run: ci.Run{ID: "r", Tenant: "shop", WorkflowHash: hash}},
		&state.EndStep{Run: "r", Step: "a", Generation: 1, State: ci.StepFailed}, &state.SetRun{Run: "r", State: ci.RunFailed})
	apply(t, s, &state.RecordNotification{ID: s.View().Notifications("r")[0].ID, State: ci.NotificationFailed})
	const series = `slipway_notifications_undelivered{state="failed",tenant="shop"} 1`
	wantLines(t, m, series)
	later := state.Stamp{Cluster: s.View().Stamp().Cluster.Add(notificationWindow)}
	s.Apply(s.View().Index()+1, state.Entry{Stamp: later})
	if strings.Contains(scrape(m.cfg.Set), series) {
		t.Error("the failure still counts after a day")
	}
}
