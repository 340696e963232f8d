package auth

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// auditRecorder returns a proposer that describes each audit command in entries.
func auditRecorder(entries *[]string) *statetest.Proposer {
	return &statetest.Proposer{Store: state.New(), Applied: func(a statetest.Applied) {
		c := a.Entry.Commands[0]
		switch op := c.Op.(type) {
		case *state.RecordRefusal:
			method, _, _ := strings.Cut(op.Reason, ":")
			*entries = append(*entries, c.Actor.Name+" refused "+method)
		case *state.RecordAccess:
			*entries = append(*entries, c.Actor.Name+" "+op.Action)
		}
	}}
}

// forbidding refuses in its handlers, as the API does for a tenant's rules.
type forbidding struct {
	slipwayv1connect.UnimplementedRunServiceHandler
}

func (forbidding) CancelRun(context.Context, *pb.CancelRunRequest) (*pb.CancelRunResponse, error) {
	return nil, ci.Errorf(ci.Forbidden, "no")
}

func (forbidding) GetRun(context.Context, *pb.GetRunRequest) (*pb.GetRunResponse, error) {
	return nil, ci.Errorf(ci.Forbidden, "no")
}

func (forbidding) RetryRun(context.Context, *pb.RetryRunRequest) (*pb.RetryRunResponse, error) {
	return nil, ci.Errorf(ci.Conflict, "not now")
}

func TestForbiddenCallsAndExportsAreAudited(t *testing.T) {
	t.Parallel()
	tokens := map[string]*ci.Token{
		Hash("mike"): {ID: "m", User: "mike", Role: ci.RoleMember},
		Hash("ada"):  {ID: "a", User: "ada", Role: ci.RoleAdmin},
	}
	var entries []string
	audit, log := auditRecorder(&entries), slog.New(slog.DiscardHandler)
	guard := New(Config{Token: func(h string) *ci.Token { return tokens[h] }, Audit: audit, Log: log})
	opts, mux := append(wire.HandlerOptions(log), connect.WithInterceptors(guard)), http.NewServeMux()
	mux.Handle(slipwayv1connect.NewRunServiceHandler(forbidding{}, opts...))
	mux.Handle(slipwayv1connect.NewAuditServiceHandler(slipwayv1connect.UnimplementedAuditServiceHandler{}, opts...))
	for range 2 {
		for _, call := range []string{
			"mike RunService/CancelRun", "mike RunService/GetRun", "mike RunService/RetryRun",
			"mike AuditService/ExportAudit", "ada AuditService/ExportAudit", "ada AuditService/GetAuditKey",
		} {
			token, method, _ := strings.Cut(call, " ")
			req := httptest.NewRequest(http.MethodPost, "/slipway.v1."+method, strings.NewReader("{}"))
			req.Header = http.Header{"Authorization": {"Bearer " + token}, "Content-Type": {"application/json"}}
			mux.ServeHTTP(httptest.NewRecorder(), req)
		}
	}
	want := []string{"mike refused RunService/CancelRun", "mike refused AuditService/ExportAudit", "ada audit.export"}
	if !slices.Equal(entries, want) {
		t.Errorf("got %q, want %q", entries, want)
	}
}

func TestOneCallerCannotCrowdOutOthers(t *testing.T) {
	t.Parallel()
	var r Refusals
	now, recorded := time.Unix(1000, 0), 0
	for i := range 2 * maxRefusals {
		if r.dueFor("mike", fmt.Sprint(i), now) {
			recorded++
		}
	}
	if recorded != maxCallerRefusals || !r.dueFor("vera", "0", now) {
		t.Errorf("%d entries of one caller, or none of the next", recorded)
	}
}
