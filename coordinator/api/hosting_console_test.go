package api

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// consoleAgents answers console orders.
type consoleAgents func(context.Context, ci.AgentID, *service.ConsoleRequest) (*service.ConsoleResponse, error)

func (f consoleAgents) Order(ctx context.Context, agent ci.AgentID, o *pb.AgentOrder, _ time.Duration) (*pb.AnswerRequest, error) {
	var req service.ConsoleRequest
	if err := json.Unmarshal(o.GetConsole(), &req); err != nil {
		return nil, err
	}
	res, err := f(ctx, agent, &req)
	if err != nil {
		return nil, err
	}
	data, err := json.Marshal(res)
	return &pb.AnswerRequest{Console: data}, err
}

// consoleFixture has api in the environments test and live, on the hosts a1 and a2.
func consoleFixture(t *testing.T, agents consoleAgents) *fixture {
	t.Helper()
	b := hostingBed(t)
	b.api.cfg.Orders = agents
	b.do(&state.RegisterAgent{Agent: ci.Agent{ID: "a2", Name: "second", BootID: "b", Slots: 1}})
	for _, agent := range []ci.AgentID{"a1", "a2"} {
		b.do(&state.ReportHost{Agent: agent, Incarnation: 1, Report: service.Report{Host: &service.Host{Address: "host:7073", Fingerprint: "f", HTTPPort: 7080}}})
	}
	b.rollOut("test", "", 1)
	b.rollOut("live", "", 1)
	return b
}

func (b *fixture) serviceLogs(ctx context.Context, user string, req *pb.StreamServiceLogsRequest, each func(*pb.StreamServiceLogsResponse) bool) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ctx, call := connect.NewClientContext(ctx)
	call.RequestHeader().Set("Authorization", "Bearer secret-"+user)
	stream, err := slipwayv1connect.NewConsoleServiceClient(b.client, b.url, connect.WithInterceptors(wire.ClientErrors())).StreamServiceLogs(ctx, req)
	if err != nil {
		return err
	}
	defer func() { cancel(); _ = stream.Close() }()
	for stream.Receive() && each(stream.Msg()) {
	}
	return stream.Err()
}

func TestConsoleRoles(t *testing.T) {
	t.Parallel()
	var b *fixture
	var started atomic.Int64
	b = consoleFixture(t, func(_ context.Context, _ ci.AgentID, req *service.ConsoleRequest) (*service.ConsoleResponse, error) {
		if req.Exec != nil && started.Add(1) != int64(b.log.Count("service.exec")) {
			t.Error("a command started before its audit entry")
		}
		return &service.ConsoleResponse{}, nil
	})
	b.do(&state.CreateTenant{Tenant: ci.Tenant{ID: "other"}})
	b.as("viewer", ci.RoleViewer, "default")
	b.as("member", ci.RoleMember, "default")
	b.as("admin", ci.RoleAdmin, "default")
	b.as("outsider", ci.RoleAdmin, "other")
	for _, c := range []struct {
		user, environment string
		exec              int
		logs              bool
	}{
		{"viewer", "test", http.StatusForbidden, true},
		{"member", "test", http.StatusOK, true},
		{"member", "live", http.StatusForbidden, true},
		{"admin", "live", http.StatusOK, true},
		{"outsider", "test", http.StatusNotFound, false},
	} {
		for method, fields := range map[string]string{"StartExec": `"command":["sh","-c","echo hi"]`, "ReadExec": `"session":"a1.s"`, "WriteExec": `"session":"a1.s"`} {
			body := fmt.Sprintf(`{"environment":%q,"service":"api",%s}`, c.environment, fields)
			if code, got := b.post("/slipway.v1.ConsoleService/"+method, "secret-"+c.user, body); code != c.exec {
				t.Errorf("%+v, %s: %d %s", c, method, code, got)
			}
		}
		err := b.serviceLogs(t.Context(), c.user, &pb.StreamServiceLogsRequest{Environment: c.environment, Service: "api"}, func(*pb.StreamServiceLogsResponse) bool { return true })
		if (err == nil) != c.logs {
			t.Errorf("%+v, logs: %v", c, err)
		}
	}
	if _, audit := b.post("/slipway.v1.AdminService/ListAudit", "secret-ada", `{}`); started.Load() != 2 || strings.Count(audit, `sh -c \"echo hi\"`) != 2 {
		t.Errorf("%d commands started; audit log: %s", started.Load(), audit)
	}
	b.refuses("ConsoleService/StartExec", `{"environment":"test","command":["`+strings.Repeat("x", 5000)+`"]}`, "audit log holds all of it")
	b.refuses("ConsoleService/StartExec", `{"environment":"test","command":["sh"],"instance":"zzz"}`, "no running instance")
}

func TestServiceLogsMergeAndResume(t *testing.T) {
	t.Parallel()
	line := func(second int64) service.LogLine {
		return service.LogLine{At: time.Unix(second, 0), Text: fmt.Sprint(second)}
	}
	b := consoleFixture(t, func(ctx context.Context, agent ci.AgentID, req *service.ConsoleRequest) (*service.ConsoleResponse, error) {
		switch {
		case req.Logs != nil && agent == "a2":
			return &service.ConsoleResponse{Lines: []service.LogLine{line(2)}}, nil
		case req.Logs != nil && req.Logs.Since.IsZero():
			return &service.ConsoleResponse{Lines: []service.LogLine{line(1), line(3)}}, nil
		case req.Logs != nil:
			return &service.ConsoleResponse{Lines: []service.LogLine{line(req.Logs.Since.Unix() + 1)}}, nil
		case req.Read != nil && agent == "a1":
			return nil, ci.Errorf(ci.NotFound, "the agent has restarted")
		case req.Read != nil:
			<-ctx.Done()
		}
		return &service.ConsoleResponse{}, ctx.Err()
	})
	var got []string
	err := b.serviceLogs(t.Context(), "ada", &pb.StreamServiceLogsRequest{Environment: "test", Follow: true, Tail: new(int32(2))}, func(res *pb.StreamServiceLogsResponse) bool {
		for _, l := range res.GetLines() {
			got = append(got, l.GetText())
		}
		return len(got) < 3
	})
	if err != nil || !slices.Equal(got, []string{"2", "3", "4"}) {
		t.Errorf("lines %v, %v", got, err)
	}
}
