package api

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/hosting/telemetry"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// metricHosts answers with the same requests for the hosts "one" and "two".
type metricHosts struct{}

func (metricHosts) Order(_ context.Context, agent ci.AgentID, o *pb.AgentOrder, _ time.Duration) (*pb.AnswerRequest, error) {
	var q telemetry.Query
	if err := json.Unmarshal(o.GetConsole(), &q); err != nil || (agent != "one" && agent != "two") || q.Tenant != "default" || q.Key.Service != "api" {
		return nil, ci.Errorf(ci.Unavailable, "no stream")
	}
	values := telemetry.Values{Requests: [...]uint64{9, 0, 1, 5}}
	data, err := json.Marshal(telemetry.Answer{
		Totals: []telemetry.Sample{{Series: telemetry.Series{Deployment: 1, Release: "r1"}, Values: values}},
		Points: []telemetry.Sample{{At: q.From, Values: values}},
	})
	return &pb.AnswerRequest{Console: data}, err
}

func TestServiceMetricsMergeHostsAndNameMissingOnes(t *testing.T) {
	t.Parallel()
	b := consoleFixture(t, nil)
	b.api.cfg.Orders = metricHosts{}
	for _, agent := range []ci.AgentID{"one", "two", "down"} {
		b.do(&state.RegisterAgent{Agent: ci.Agent{ID: agent, Name: string(agent), BootID: "b", Slots: 1, Capabilities: ci.Capabilities()}})
		b.do(&state.ReportHost{Agent: agent, Incarnation: 1, Report: service.Report{Host: &service.Host{Address: "host:7073"}}})
	}
	res := &pb.GetServiceMetricsResponse{}
	ask(b, "MetricsService/GetServiceMetrics", `{"environment":"test","points":true}`, res)
	p, warnings := res.GetProcesses()[0], strings.Join(res.GetWarnings(), "\n")
	if v := p.GetTotal(); v.GetRequests() != 30 || v.GetErrorRate() != 0.1 || v.Cpu != nil ||
		p.GetPoints()[0].GetValues().GetErrors() != 2 {
		t.Errorf("the metrics are %v", p)
	}
	if len(res.GetWarnings()) != 3 || !strings.Contains(warnings, "down are missing: it is unreachable") {
		t.Errorf("the warnings are %s", warnings)
	}
	b.as("viewer", ci.RoleViewer, "default")
	for body, want := range map[string]int{
		`{"environment":"live"}`:                       http.StatusOK,
		`{"environment":"live","range_seconds":-1}`:    http.StatusBadRequest,
		`{"environment":"live","range_seconds":86401}`: http.StatusBadRequest,
	} {
		if code, got := b.post("/slipway.v1.MetricsService/GetServiceMetrics", "secret-viewer", body); code != want {
			t.Errorf("%s: %d %s", body, code, got)
		}
	}
}
