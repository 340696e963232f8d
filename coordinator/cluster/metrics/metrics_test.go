package metrics

import (
	"context"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/metric"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestMain(m *testing.M) { needs.NoLeaks(m) }

func apply(t *testing.T, s *state.Store, ops ...state.Op) {
	t.Helper()
	var e state.Entry
	e.Stamp.Wall = time.Now().UTC()
	for _, op := range ops {
		e.Commands = append(e.Commands, state.Command{Actor: ci.System, Op: op})
	}
	data, err := statetest.EncodeEntry(e)
	if err != nil {
		t.Fatal(err)
	}
	for _, err := range s.ApplyEntry(s.View().Index()+1, data) {
		if err != nil {
			t.Fatal(err)
		}
	}
}

func scrape(set *metric.Set) string {
	w := httptest.NewRecorder()
	set.Handler().ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	return w.Body.String()
}

// One step waits in the queue, another has run.
func TestMetrics(t *testing.T) {
	t.Parallel()
	s, set := state.New(), metric.New()
	apply(t, s, &state.InitCluster{ID: "c1", Seed: []byte("s")}, &state.CreateTenant{Tenant: ci.Tenant{ID: "shop"}})
	steps := []ci.Step{{ID: "a", Run: "x", Executor: "process", Queue: "big"}, {ID: "b", Run: "x", Executor: "process", Queue: "big"}}
	hash, parts, err := state.PackWorkflow(&ci.Workflow{Name: "w", Steps: steps})
	if err != nil {
		t.Fatal(err)
	}
	m := New(Config{
		Set: set, Source: s, Now: func() ci.ClusterTime { return ci.ClusterTime(90 * time.Second) },
		Raft: func() Raft { return Raft{Leads: true, HasLeader: true, Voters: 3} },
	})
	tasks := lifecycle.NewTasks(t.Context())
	defer func() { _ = tasks.Stop() }()
	tasks.Go("count", func(ctx context.Context) { _ = m.Run(ctx) })
	ops := []state.Op{&state.RegisterAgent{Agent: ci.Agent{ID: "g1", Name: "g1", BootID: "b", Slots: 8, Capacity: ci.Resources{MilliCPU: 4000}}}}
	for i := range parts {
		ops = append(ops, &parts[i])
	}
	apply(t, s, ops...)
	apply(t, s, &state.CreateRun{Run: ci.Run{ID: "r1", Tenant: "shop", WorkflowHash: hash}},
		&state.QueueAttempt{Run: "r1", Step: "a", Attempt: "a1"}, &state.QueueAttempt{Run: "r1", Step: "b", Attempt: "b1"},
		&state.AssignAttempt{Run: "r1", Step: "a", Attempt: "a1", Agent: "g1"})
	want := []string{
		`slipway_queue_depth{queue="big",state="queued",tenant="shop"} 1`,
		`slipway_queue_oldest_seconds{queue="big"} 90`,
		`slipway_agent_slots{of="used",pool="default"} 1`,
		`slipway_agent_slots{of="total",pool="default"} 8`,
		`slipway_agent_cpu_cores{of="total",pool="default"} 4`,
		`slipway_agents{pool="default",state="ready"} 1`,
		`slipway_attempts_total{reason="agent_lost",state="lost"} 0`,
		`slipway_raft_leader 1`, `slipway_raft_voters 3`, `slipway_state_runs 1`,
		`slipway_step_wait_seconds_count{queue="big",tenant="shop"} 1`,
	}
	look := time.NewTicker(5 * time.Millisecond)
	defer look.Stop()
	for got := scrape(set); !strings.Contains(got, want[len(want)-1]); got = scrape(set) {
		<-look.C // the test's own deadline ends a count that never comes
	}
	got := scrape(set)
	for _, line := range want {
		if !strings.Contains(got, "\n"+line+"\n") {
			t.Errorf("lacks %s", line)
		}
	}
	if t.Failed() {
		t.Log(got)
	}
}

// ours are the metrics of this package, by their names.
func ours(t *testing.T) map[string]bool {
	t.Helper()
	names := map[string]bool{}
	for _, file := range []string{
		"certificates.go", "backups.go", "notifications.go", "timing.go",
		"metrics.go", "gauges.go", "forges.go", "services.go", "member.go", "../../base/reconcile/monitor.go", "../../builds/registry/metrics.go",
	} {
		src, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range regexp.MustCompile(`"(slipway_[a-z_]+)"`).FindAllStringSubmatch(string(src), -1) {
			names[name[1]] = true
		}
	}
	return names
}

// Operators find every metric in the documents.
func TestMetricsAreDocumented(t *testing.T) {
	t.Parallel()
	doc, err := os.ReadFile("../../../docs/reference/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	for name := range ours(t) {
		if !strings.Contains(string(doc), "`"+name+"`") {
			t.Errorf("docs/reference/metrics.md lacks %s", name)
		}
	}
}

// What is shipped for Prometheus and Grafana asks for nothing that is not there.
func TestAlertsAndDashboardAskForMetrics(t *testing.T) {
	t.Parallel()
	names := ours(t)
	for _, file := range []string{"alerts.yaml", "dashboard.json"} {
		text, err := os.ReadFile("../../../deploy/observability/" + file)
		if err != nil {
			t.Fatal(err)
		}
		found := regexp.MustCompile(`slipway_[a-z_]+`).FindAllString(string(text), -1)
		if len(found) == 0 {
			t.Errorf("%s asks for no metric", file)
		}
		for _, name := range found {
			if !names[name] && !names[strings.TrimSuffix(name, "_bucket")] {
				t.Errorf("%s asks for %s, which no coordinator has", file, name)
			}
		}
	}
}
