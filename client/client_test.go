package client

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestMain(m *testing.M) { needs.NoLeaks(m) }

// member is a fake server. It records each call, and answers it with the method's function if that is set.
type member struct {
	slipwayv1connect.UnimplementedRunServiceHandler
	slipwayv1connect.UnimplementedAdminServiceHandler
	slipwayv1connect.UnimplementedEventServiceHandler
	*httptest.Server

	submit func(*pb.SubmitRunRequest) (*pb.SubmitRunResponse, error)
	get    func(*pb.GetRunRequest) (*pb.GetRunResponse, error)
	watch  func(*pb.WatchRunRequest) (*pb.WatchRunResponse, error)
	log    func(*pb.ReadLogRequest) (*pb.ReadLogResponse, error)
	info   func() (*pb.GetInfoResponse, error)
	events func(context.Context, *pb.WatchEventsRequest, *connect.ServerStream[pb.WatchEventsResponse]) error

	mu      sync.Mutex
	headers []http.Header
	index   string // for Slipway-Index
	lose    bool   // drop the response to the next write
}

func newMember(t *testing.T) *member {
	t.Helper()
	m := &member{}
	mux := http.NewServeMux()
	opts := connect.WithInterceptors(wire.ServerErrors(quiet()))
	mux.Handle(slipwayv1connect.NewRunServiceHandler(m, opts))
	mux.Handle(slipwayv1connect.NewAdminServiceHandler(m, opts))
	mux.Handle(slipwayv1connect.NewEventServiceHandler(m, opts))
	m.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == leaderProbe {
			w.WriteHeader(http.StatusUnsupportedMediaType)
			return
		}
		m.mu.Lock()
		m.headers = append(m.headers, r.Header.Clone())
		lose := m.lose && !strings.HasSuffix(r.URL.Path, "GetRun")
		m.lose = m.lose && !lose
		if m.index != "" {
			w.Header().Set(headerIndex, m.index)
		}
		m.mu.Unlock()
		if !lose {
			mux.ServeHTTP(w, r)
			return
		}
		mux.ServeHTTP(httptest.NewRecorder(), r)
		conn, _, err := http.NewResponseController(w).Hijack()
		if err == nil {
			_ = conn.Close()
		}
	}))
	t.Cleanup(m.Close)
	return m
}

func (m *member) SubmitRun(_ context.Context, r *pb.SubmitRunRequest) (*pb.SubmitRunResponse, error) {
	return m.submit(r)
}

func (m *member) GetRun(_ context.Context, r *pb.GetRunRequest) (*pb.GetRunResponse, error) {
	return m.get(r)
}

func (m *member) WatchRun(_ context.Context, r *pb.WatchRunRequest) (*pb.WatchRunResponse, error) {
	return m.watch(r)
}

func (m *member) ReadLog(_ context.Context, r *pb.ReadLogRequest) (*pb.ReadLogResponse, error) {
	return m.log(r)
}

func (m *member) GetInfo(context.Context, *pb.GetInfoRequest) (*pb.GetInfoResponse, error) {
	if m.info == nil {
		return &pb.GetInfoResponse{}, nil
	}
	return m.info()
}

func (m *member) WatchEvents(ctx context.Context, r *pb.WatchEventsRequest, s *connect.ServerStream[pb.WatchEventsResponse]) error {
	return m.events(ctx, r, s)
}

func (m *member) calls() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.headers)
}

// deadURL returns a URL at which nothing listens.
func deadURL(t *testing.T) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	_ = ln.Close()
	return "http://" + ln.Addr().String()
}

func newClient(t *testing.T, servers ...string) *Client {
	t.Helper()
	c, err := New(Config{Servers: servers, Token: "secret"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func passed(r *pb.GetRunRequest) (*pb.GetRunResponse, error) {
	return &pb.GetRunResponse{Run: &pb.Run{Id: r.GetRun(), State: "passed"}}, nil
}

func TestReadsGoToTheNextMember(t *testing.T) {
	t.Parallel()
	leaderless, good := newMember(t), newMember(t)
	leaderless.get = func(*pb.GetRunRequest) (*pb.GetRunResponse, error) {
		return nil, ci.Errorf(ci.Unavailable, "the cluster has no leader")
	}
	good.get = passed
	c := newClient(t, deadURL(t), leaderless.URL, good.URL)
	for range 3 {
		if r, err := c.Get(t.Context(), "r1"); err != nil || r.GetState() != "passed" {
			t.Fatalf("got %v, %v", r, err)
		}
	}
	if good.calls() != 3 || leaderless.calls() > 1 {
		t.Errorf("the good one was asked %d times, the other %d", good.calls(), leaderless.calls())
	}
	if got := good.headers[0].Get("Authorization"); got != "Bearer secret" {
		t.Errorf("token: %q", got)
	}
}

// A definite error from the server is not retried.
func TestRefusalsStand(t *testing.T) {
	t.Parallel()
	m := newMember(t)
	m.get = func(*pb.GetRunRequest) (*pb.GetRunResponse, error) {
		return nil, ci.Errorf(ci.NotFound, "there is no run")
	}
	_, err := newClient(t, m.URL, deadURL(t)).Get(t.Context(), "r1")
	if ci.KindOf(err) != ci.NotFound || m.calls() != 1 {
		t.Errorf("%d calls: %v", m.calls(), err)
	}
	// A single server that is down is not waited for: the context would expire first.
	down := newClient(t, deadURL(t))
	down.cfg.Patience = time.Hour
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := down.Get(ctx, "r1"); ci.KindOf(err) != ci.Unavailable || !strings.Contains(err.Error(), "no server answers at http://127.0.0.1:") {
		t.Errorf("nobody: %v", err)
	}
	if ctx.Err() != nil {
		t.Error("a single server that is not there was waited for")
	}
}

// A write whose response was lost is retried with the same key.
func TestWritesAreRepeatedUnderTheirKey(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	runs, keys := map[string]string{}, []string{}
	submit := func(r *pb.SubmitRunRequest) (*pb.SubmitRunResponse, error) {
		mu.Lock()
		defer mu.Unlock()
		key := r.GetIdempotencyKey()
		keys = append(keys, key)
		_, existed := runs[key]
		runs[key] = "r1"
		return &pb.SubmitRunResponse{Run: &pb.Run{Id: "r1"}, Existed: existed}, nil
	}
	a, b := newMember(t), newMember(t)
	a.submit, b.submit, a.lose = submit, submit, true
	c := newClient(t, a.URL, b.URL)
	req := &pb.SubmitRunRequest{WorkflowYaml: "x"}
	res, err := c.Submit(t.Context(), req)
	if err != nil || !res.GetExisted() || len(keys) != 2 || keys[0] == "" || keys[0] != keys[1] || a.calls() != 1 || b.calls() != 1 {
		t.Fatalf("keys %q, %v, %v", keys, res, err)
	}
	if req.GetIdempotencyKey() != "" {
		t.Error("the caller's message was changed")
	}
	if res, err := c.Submit(t.Context(), req); err != nil || res.GetExisted() || keys[2] == keys[0] {
		t.Errorf("a second run has the first one's key: %q, %v, %v", keys, res, err)
	}
	if _, err := c.Runs().SubmitRun(t.Context(), &pb.SubmitRunRequest{IdempotencyKey: "mine"}); err != nil || keys[3] != "mine" {
		t.Errorf("own key: %q, %v", keys, err)
	}
}

// GetCluster waits for unreachable members. A client that moved on after firstLimit would ask one of those next.
func TestSlowReadsGetTheFullTimeout(t *testing.T) {
	t.Parallel()
	handler := func(ctx context.Context, _ *pb.GetClusterRequest) (*pb.GetClusterResponse, error) {
		deadline, _ := ctx.Deadline()
		if time.Until(deadline) <= firstLimit {
			t.Errorf("the call has %s, want about %s", time.Until(deadline), callTimeout)
		}
		return &pb.GetClusterResponse{}, nil
	}
	server := httptest.NewServer(connect.NewUnaryHandlerSimple(slipwayv1connect.ClusterServiceGetClusterProcedure, handler))
	t.Cleanup(server.Close)
	cluster := Service(newClient(t, server.URL, deadURL(t)), slipwayv1connect.NewClusterServiceClient)
	_, err := cluster.GetCluster(t.Context(), &pb.GetClusterRequest{})
	if err != nil {
		t.Fatal(err)
	}
}

// A member that hangs costs a second, not the caller's entire retry timeout.
func TestAMemberThatHangs(t *testing.T) {
	t.Parallel()
	a, b := newMember(t), newMember(t)
	over := make(chan struct{})
	t.Cleanup(func() { close(over) }) // before the servers wait for their calls
	a.get = func(*pb.GetRunRequest) (*pb.GetRunResponse, error) { <-over; return nil, nil }
	b.get = passed
	ctx, cancel := context.WithTimeout(t.Context(), callTimeout/2)
	defer cancel()
	c := newClient(t, a.URL, b.URL)
	for range 2 {
		if _, err := c.Get(ctx, "r1"); err != nil {
			t.Fatal(err)
		}
	}
	if a.calls() != 1 || b.calls() != 2 {
		t.Errorf("%d calls went to the one that hangs, %d to the other", a.calls(), b.calls())
	}
}

// A write without a key is retried only if no server can have received it.
func TestWritesWithoutAKey(t *testing.T) {
	t.Parallel()
	a, b := newMember(t), newMember(t)
	a.lose = true
	_, err := newClient(t, deadURL(t), a.URL, b.URL).Runs().CreateUpload(t.Context(), &pb.CreateUploadRequest{})
	// The first refused; which of the others was next, and whether it lost the answer, is chance.
	if got := a.calls() + b.calls(); got != 1 || err == nil {
		t.Errorf("%d calls: %v", got, err)
	}
}

func TestWhatWasSeenTravels(t *testing.T) {
	t.Parallel()
	a, b := newMember(t), newMember(t)
	a.get, b.get, a.index, b.index = passed, passed, "1.42", "1.7"
	c := newClient(t, a.URL, b.URL)
	get := func() {
		t.Helper()
		if _, err := c.Get(t.Context(), "r1"); err != nil {
			t.Fatal(err)
		}
	}
	get()
	a.Close()
	get()
	get()
	if got := a.headers[0].Get(headerSeen); got != "" {
		t.Errorf("first: %q", got)
	}
	if got := a.headers[0].Get(headerFresh); got == "" {
		t.Error("the first call does not ask for all that there is")
	}
	for i, h := range b.headers {
		if h.Get(headerSeen) != "1.42" {
			t.Errorf("call %d: %q", i, h.Get(headerSeen))
		}
	}
	s := &seen{}
	for _, step := range [][2]string{{"", ""}, {"x", ""}, {"1.5", "1.5"}, {"1.3", "1.5"}, {"2.1", "2.1"}, {"1.9", "2.1"}} {
		if s.observe(step[0]); s.text() != step[1] {
			t.Errorf("after %q: %q", step[0], s.text())
		}
	}
}

func TestMembersAreLearned(t *testing.T) {
	t.Parallel()
	a, b := newMember(t), newMember(t)
	b.get = passed
	a.info = func() (*pb.GetInfoResponse, error) {
		return &pb.GetInfoResponse{Members: []string{a.URL, b.URL + "/", "ftp://x"}}, nil
	}
	c := newClient(t, a.URL)
	if _, err := c.Info(t.Context()); err != nil || !slices.Equal(c.Members(), []string{a.URL, b.URL}) {
		t.Fatalf("members %q, %v", c.Members(), err)
	}
	a.Close()
	if r, err := c.Get(t.Context(), "r1"); err != nil || r.GetState() != "passed" {
		t.Errorf("got %v, %v", r, err)
	}
	m := newMembers([]string{"https://a"})
	if m.learn([]string{"http://b", "https://c"}, false); !slices.Equal(m.list(), []string{"https://a", "https://c"}) {
		t.Errorf("a token would go in the clear to %q", m.list())
	}
}

func TestNewClientWatchesPastTheLossOfItsOnlyServer(t *testing.T) {
	t.Parallel()
	first := newMember(t)
	other := newMember(t)
	first.info = func() (*pb.GetInfoResponse, error) {
		return &pb.GetInfoResponse{Members: []string{first.URL, other.URL}}, nil
	}
	first.watch = func(*pb.WatchRunRequest) (*pb.WatchRunResponse, error) {
		return nil, ci.Errorf(ci.Unavailable, "the member is shutting down")
	}
	other.watch = func(*pb.WatchRunRequest) (*pb.WatchRunResponse, error) {
		return &pb.WatchRunResponse{Run: &pb.Run{State: "passed", Final: true}}, nil
	}
	ctx, cancel := context.WithTimeout(t.Context(), learnEvery/2)
	defer cancel()
	run, err := newClient(t, first.URL).Await(ctx, "r1")
	if err != nil || run.GetState() != "passed" {
		t.Errorf("got %v, %v", run, err)
	}
}

func TestConfigIsChecked(t *testing.T) {
	t.Parallel()
	empty := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(empty, []byte("nothing"), 0o600); err != nil {
		t.Fatal(err)
	}
	for text, cfg := range map[string]Config{
		"without the URL":           {},
		"must look like":            {Servers: []string{"ftp://x"}},
		"cannot read":               {Servers: []string{"https://x"}, CAFile: "/nowhere"},
		"no PEM certificate":        {Servers: []string{"https://x"}, CAFile: empty},
		`cannot use the server "b"`: {Servers: []string{"http://a", "b"}},
	} {
		if _, err := New(cfg); ci.KindOf(err) != ci.Invalid || !strings.Contains(err.Error(), text) {
			t.Errorf("%s: %v", text, err)
		}
	}
}

// An untrusted certificate does not count as an unavailable server. The error for a wrong port names the address
// instead of only "404 Not Found".
func TestAnotherService(t *testing.T) {
	t.Parallel()
	other := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(other.Close)
	if _, err := newClient(t, other.URL).Get(t.Context(), "r1"); err == nil || !strings.Contains(err.Error(), "the server at "+other.URL+" is not a Slipway API") {
		t.Errorf("got %v", err)
	}
}

func TestCAFile(t *testing.T) {
	t.Parallel()
	m := newMember(t)
	m.get = passed
	tls := httptest.NewTLSServer(m.Config.Handler)
	t.Cleanup(tls.Close)
	if _, err := newClient(t, tls.URL).Get(t.Context(), "r1"); ci.KindOf(err) != ci.Unauthenticated || !strings.Contains(err.Error(), "cannot trust") {
		t.Errorf("without the CA: %v", err)
	}
	file := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(file, pemOf(tls.Certificate()), 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := New(Config{Servers: []string{tls.URL}, CAFile: file})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if r, err := c.Get(t.Context(), "r1"); err != nil || r.GetState() != "passed" {
		t.Errorf("with the CA: %v, %v", r, err)
	}
}

// With Patiently, a call notifies the caller once and keeps retrying.
func TestPatience(t *testing.T) {
	t.Parallel()
	m := newMember(t)
	tries := 0
	m.get = func(r *pb.GetRunRequest) (*pb.GetRunResponse, error) {
		if tries++; tries < 4 {
			return nil, ci.Errorf(ci.Unavailable, "the cluster has no leader")
		}
		return passed(r)
	}
	notified := 0
	ctx := Patiently(t.Context(), func(err error) {
		if notified++; ci.KindOf(err) != ci.Unavailable {
			t.Errorf("told %v", err)
		}
	})
	if _, err := newClient(t, m.URL).Get(ctx, "r1"); err != nil || notified != 1 {
		t.Errorf("told %d times: %v", notified, err)
	}
	short, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
	defer cancel()
	if _, err := newClient(t, deadURL(t)).Get(short, "r1"); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("the end of the context: %v", err)
	}
}

// A rate-limited call waits and succeeds. That includes non-idempotent calls, because the refused try had no effect.
func TestRefusedForHaste(t *testing.T) {
	t.Parallel()
	m := newMember(t)
	m.get = func(r *pb.GetRunRequest) (*pb.GetRunResponse, error) {
		if m.calls() == 1 {
			return nil, wire.Later(ci.Errorf(ci.Exhausted, "too fast"), time.Second)
		}
		return passed(r)
	}
	if r, err := newClient(t, m.URL).Get(t.Context(), "r1"); err != nil || r.GetState() != "passed" {
		t.Errorf("got %v, %v", r, err)
	}
	hasty := 0
	m.events = func(_ context.Context, _ *pb.WatchEventsRequest, s *connect.ServerStream[pb.WatchEventsResponse]) error {
		if hasty++; hasty == 1 {
			return wire.Later(ci.Errorf(ci.Exhausted, "too fast"), time.Second)
		}
		return s.Send(&pb.WatchEventsResponse{Events: []*pb.Event{{Cursor: "8.0"}}, Cursor: "8.0"})
	}
	enough := errors.New("enough")
	if err := newClient(t, m.URL).Events(t.Context(), EventsOptions{}, func(*Event) error { return enough }); !errors.Is(err, enough) {
		t.Errorf("events: %v", err)
	}
}
