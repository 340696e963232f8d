package auth

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/rpc"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestMain(m *testing.M) { needs.NoLeaks(m) }

// onNodePort reports whether a service is where the certificate speaks, or for
// joining the join token.
func onNodePort(s string) bool {
	return s == "AgentService" || s == "AgentBatchService" || s == "InstanceService" || s == "CredentialService" || s == "StoreCredentialService" || s == "KeyringService" || s == "StepUploadService" || s == "JoinService" || s == "RejoinService" || s == "ClusterPeerService" || strings.HasPrefix(s, "Peer")
}

func TestEveryMethodIsDeclared(t *testing.T) {
	t.Parallel()
	for procedure, m := range rpc.All() {
		service, name, _ := strings.Cut(strings.TrimPrefix(procedure, "/slipway.v1."), "/")
		need := PermissionOf(procedure)
		reads := need == Read || strings.HasPrefix(name, "Get") || strings.HasPrefix(name, "List")
		acceptsGET := m.Idempotency == descriptorpb.MethodOptions_NO_SIDE_EFFECTS
		switch {
		case onNodePort(service):
			if m.Permission != pb.Permission_PERMISSION_NODE || need != "" {
				t.Errorf("%s declares %s and admits %q, want PERMISSION_NODE and no token", procedure, m.Permission, need)
			}
		case roleFor[need] == "" && need != Self && need != Public:
			t.Errorf("%s declares %s, which no caller has: set the option (permission)", procedure, m.Permission)
		case reads && m.Idempotency == descriptorpb.MethodOptions_IDEMPOTENCY_UNKNOWN:
			t.Errorf("%s is a read: set the option idempotency_level", procedure)
		case acceptsGET && !reads:
			t.Errorf("%s is not a read, but NO_SIDE_EFFECTS lets a link on another site call it", procedure)
		case m.Streams && !m.AnyCoordinator:
			t.Errorf("%s is a stream, which cannot be forwarded to the leader", procedure)
		case m.ExportAction != "" && need != Govern:
			t.Errorf("%s exports the data of all tenants, but needs only %q", procedure, need)
		}
	}
}

func TestCan(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		role          ci.Role
		read, operate bool
	}{
		{ci.RoleViewer, true, false}, {ci.RoleMember, true, true}, {ci.RoleAdmin, true, true}, {"", false, false}, {"root", false, false},
	} {
		p := Principal{Role: c.role}
		if p.Can(Read) != c.read || p.Can(Operate) != c.operate || p.Can("own") {
			t.Errorf("role %q: read %t, operate %t", c.role, p.Can(Read), p.Can(Operate))
		}
		p.Tenant = "shop"
		if p.Can(Read) != c.read || p.Can(Manage) != (c.role == ci.RoleAdmin) || p.Can(Govern) {
			t.Errorf("role %q of a tenant: read %t, manage %t, govern %t", c.role, p.Can(Read), p.Can(Manage), p.Can(Govern))
		}
	}
	if !(Principal{Role: ci.RoleAdmin}).Can(Govern) || (Principal{Role: ci.RoleMember}).Can(Govern) {
		t.Error("who governs is not the admin of the whole cluster")
	}
}

type whoami struct {
	slipwayv1connect.UnimplementedRunServiceHandler
	slipwayv1connect.UnimplementedAgentServiceHandler
}

func (whoami) GetRun(ctx context.Context, _ *pb.GetRunRequest) (*pb.GetRunResponse, error) {
	p := From(ctx)
	return &pb.GetRunResponse{Run: &pb.Run{CreatedBy: p.Actor.String(), Tenant: string(p.Tenant)}}, nil
}

func (whoami) CancelRun(context.Context, *pb.CancelRunRequest) (*pb.CancelRunResponse, error) {
	return &pb.CancelRunResponse{}, nil
}

func serve(t *testing.T) *httptest.Server {
	t.Helper()
	tokens := map[string]*ci.Token{
		Hash("viewer-secret"): {User: "vera", Role: ci.RoleViewer, Tenant: "shop"},
		Hash("member-secret"): {User: "mike", Role: ci.RoleMember},
	}
	guard := New(Config{
		Token: func(h string) *ci.Token { return tokens[h] },
		Hint:  "it lies in /data/token",
		Log:   slog.New(slog.DiscardHandler),
	})
	opts := append(wire.HandlerOptions(slog.New(slog.DiscardHandler)), connect.WithInterceptors(guard))
	mux := http.NewServeMux()
	mux.Handle(slipwayv1connect.NewRunServiceHandler(whoami{}, opts...))
	mux.Handle(slipwayv1connect.NewAgentServiceHandler(whoami{}, opts...))
	srv := httptest.NewServer(mux)
	t.Cleanup(srv.Close)
	t.Cleanup(srv.Client().CloseIdleConnections)
	return srv
}

func withHeader(value string) connect.Interceptor {
	return connect.UnaryInterceptorFunc(func(next connect.UnaryFunc) connect.UnaryFunc {
		return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
			if value != "" {
				req.Header().Set("Authorization", value)
			}
			return next(ctx, req)
		}
	})
}

func TestInterceptor(t *testing.T) {
	t.Parallel()
	srv := serve(t)
	client := func(header string) slipwayv1connect.RunServiceClient {
		return slipwayv1connect.NewRunServiceClient(srv.Client(), srv.URL,
			connect.WithInterceptors(wire.ClientErrors(), withHeader(header)))
	}
	res, err := client("bearer viewer-secret").GetRun(t.Context(), &pb.GetRunRequest{})
	if err != nil || res.GetRun().GetCreatedBy() != "token:vera" || res.GetRun().GetTenant() != "shop" {
		t.Errorf("good token: %v, %v", res, err)
	}
	for _, c := range []struct {
		header string
		kind   ci.Kind
		text   string
	}{
		{"", ci.Unauthenticated, "the call has no token"},
		{"Bearer", ci.Unauthenticated, "not of the form Bearer TOKEN"},
		{"Basic dmVyYQ==", ci.Unauthenticated, "not of the form Bearer TOKEN"},
		{"Bearer wrong", ci.Unauthenticated, "the token is not known here"},
		{"Bearer viewer-secret", ci.Forbidden, "needs the role member, and the token has viewer"},
	} {
		_, err := client(c.header).CancelRun(t.Context(), &pb.CancelRunRequest{})
		if ci.KindOf(err) != c.kind || !strings.Contains(err.Error(), c.text) {
			t.Errorf("header %q: got %v", c.header, err)
		}
		if c.kind == ci.Unauthenticated && !strings.Contains(err.Error(), "/data/token") {
			t.Errorf("header %q: %v does not say where the token lies", c.header, err)
		}
	}
	if _, err := client("Bearer member-secret").CancelRun(t.Context(), &pb.CancelRunRequest{}); err != nil {
		t.Errorf("member: %v", err)
	}
}

// A method outside the table is refused whoever calls, also as a stream.
func TestUnknownMethodRefused(t *testing.T) {
	t.Parallel()
	srv := serve(t)
	for secret, kind := range map[string]ci.Kind{"member-secret": ci.Forbidden, "wrong": ci.Unauthenticated} {
		client := slipwayv1connect.NewAgentServiceClient(srv.Client(), srv.URL, connect.WithInterceptors(wire.ClientErrors(), withHeader("Bearer "+secret)))
		if _, err := client.Accept(t.Context(), &pb.AcceptRequest{}); ci.KindOf(err) != kind {
			t.Errorf("%s: got %v", secret, err)
		}
		ctx, info := connect.NewClientContext(t.Context())
		info.RequestHeader().Set("Authorization", "Bearer "+secret)
		stream, err := client.Assignments(ctx, &pb.AssignmentsRequest{})
		if err != nil {
			t.Fatal(err)
		}
		for stream.Receive() {
			t.Error("a refused stream gave a message")
		}
		if ci.KindOf(stream.Err()) != kind {
			t.Errorf("%s, stream: got %v", secret, stream.Err())
		}
		_ = stream.Close()
	}
}

// While the state is not whole nobody's token is judged, good or bad.
func TestNotReady(t *testing.T) {
	t.Parallel()
	starting := ci.Errorf(ci.Unavailable, "the coordinator is starting")
	guard := New(Config{
		Ready: func() error { return starting },
		Token: func(string) *ci.Token { t.Error("a token was looked up"); return nil },
		Log:   slog.New(slog.DiscardHandler),
	})
	if _, err := guard.known(t.Context(), "/slipway.v1.RunService/GetRun", "", http.Header{"Authorization": {"Bearer x"}}); ci.KindOf(err) != ci.Unavailable {
		t.Errorf("got %v", err)
	}
}

// A token that ends, ends its stream too, and refusals are told with where they
// came from.
func TestTokenEnds(t *testing.T) {
	t.Parallel()
	now, told := ci.ClusterTime(0), ""
	tokens := map[string]*ci.Token{
		Hash("old"):    {User: "ann", Role: ci.RoleAdmin, Expires: 10},
		Hash("tenant"): {User: "ted", Role: ci.RoleAdmin, Tenant: "shop"},
	}
	guard := New(Config{
		Token: func(h string) *ci.Token { return tokens[h] }, Now: func() ci.ClusterTime { return now },
		Refused: func(_ context.Context, who, why string) { told = who + ": " + why }, Log: slog.New(slog.DiscardHandler),
	})
	check := func(method, secret string) error {
		_, leave, err := guard.enter(t.Context(), "/slipway.v1."+method, "10.0.0.1:99", http.Header{"Authorization": {"Bearer " + secret}})
		if err == nil {
			leave()
		}
		return err
	}
	if err := check("RunService/GetRun", "old"); err != nil {
		t.Error(err)
	}
	stream := &guarded{StreamingHandlerConn: sink{}, guard: guard, secret: "old"}
	if err := stream.Send(nil); err != nil {
		t.Error(err)
	}
	now = 10
	if err := check("RunService/GetRun", "old"); ci.KindOf(err) != ci.Unauthenticated || !strings.Contains(err.Error(), "has expired") {
		t.Errorf("expired: %v", err)
	}
	if told != "address 10.0.0.1: the token has expired (/slipway.v1.RunService/GetRun)" {
		t.Errorf("told %q", told)
	}
	if err := stream.Send(nil); ci.KindOf(err) != ci.Unauthenticated {
		t.Errorf("a stream outlives its token: %v", err)
	}
	if err := check("IdentityService/CreatePool", "tenant"); ci.KindOf(err) != ci.Forbidden || !strings.Contains(err.Error(), "administers tenant shop alone") {
		t.Errorf("a tenant's admin governs: %v", err)
	}
	if err := check("IdentityService/CreateToken", "tenant"); err != nil {
		t.Errorf("a tenant's admin makes no tokens: %v", err)
	}
}

// A snapshot that is restored brings the tokens of its day: the answer comes all the same.
func TestUploadIsAnswered(t *testing.T) {
	t.Parallel()
	token := &ci.Token{User: "ann", Role: ci.RoleAdmin}
	guard := New(Config{Token: func(string) *ci.Token { return token }, Log: slog.New(slog.DiscardHandler)})
	err := guard.WrapStreamingHandler(func(_ context.Context, conn connect.StreamingHandlerConn) error {
		token = nil
		return conn.Send(nil)
	})(t.Context(), upload{})
	if err != nil {
		t.Error(err)
	}
}

type upload struct{ sink }

func (upload) Spec() connect.Spec {
	return connect.Spec{StreamType: connect.StreamTypeClient, Procedure: "/slipway.v1.ClusterService/RestoreSnapshot"}
}
func (upload) Peer() connect.Peer { return connect.Peer{} }
func (upload) RequestHeader() http.Header {
	return http.Header{"Authorization": {"Bearer x"}}
}

type sink struct{ connect.StreamingHandlerConn }

func (sink) Send(any) error { return nil }
