package api

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/diagnostics"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func (b *fixture) diagnostics() diagnosticsService {
	a := New(b.api.cfg)
	a.cfg.Coordinators = healthyCoordinators{}
	a.cfg.Caller = func(context.Context) Caller { return Caller{Role: ci.RoleAdmin} }
	a.cfg.Diagnostics, _ = diagnostics.New(diagnostics.Settings{}, a.cfg.Log)
	a.cfg.Metrics = http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	return diagnosticsService{a}
}

func TestDiagnosticsOfAWithdrawnHost(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	for _, name := range []string{"fine", "withdrawn"} {
		b.do(&state.RegisterAgent{Agent: ci.Agent{ID: ci.AgentID(name), Name: name, BootID: "b"}})
	}
	b.do(&state.WithdrawAgent{ID: "withdrawn", Withdrawal: ci.Withdrawal{Tenant: "shop", Reason: ci.ReasonCheckout, Detail: "the step's message"}})
	s := b.diagnostics()

	index, err := s.GetDiagnosticsIndex(t.Context(), &pb.GetDiagnosticsIndexRequest{})
	if err != nil || len(index.GetNodes()) != 3 || index.GetNodes()[1].GetName() != "withdrawn" {
		t.Fatalf("the faulty host does not follow the coordinator: %v, %v", index, err)
	}
	report, err := s.GetNodeDiagnostics(t.Context(), &pb.GetNodeDiagnosticsRequest{Node: index.GetAnsweredBy()})
	status := report.GetStatus()
	if err != nil || strings.Contains(status, "message") || !strings.Contains(status, "cannot check out") {
		t.Errorf("the status is %s: %v, %v", status, report.GetProblems(), err)
	}
}

// handlerTransport serves each request in the calling goroutine.
type handlerTransport struct{ http.Handler }

func (h handlerTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	recorder := httptest.NewRecorder()
	h.ServeHTTP(recorder, req)
	return recorder.Result(), nil
}

func TestDiagnosticsOfOtherNodes(t *testing.T) {
	t.Parallel()
	s := newFixture(t).diagnostics()
	s.a.cfg.Cluster.Transport = handlerTransport{http.NotFoundHandler()}

	report, err := s.GetNodeDiagnostics(t.Context(), &pb.GetNodeDiagnosticsRequest{Node: id.New()})
	if err != nil || len(report.GetProblems()) == 0 {
		t.Errorf("a coordinator that sends no report: %v, %v", report, err)
	}
	_, err = s.GetNodeDiagnostics(t.Context(), &pb.GetNodeDiagnosticsRequest{Node: "no/such/node"})
	if ci.KindOf(err) != ci.Invalid {
		t.Errorf("an invalid ID: %v", err)
	}
}
