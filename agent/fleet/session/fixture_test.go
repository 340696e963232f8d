package session

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestMain(m *testing.M) { needs.NoLeaks(m) }

const testTimeout = 30 * time.Second

var began = time.Now()

// fixture holds a cluster CA and the addresses that gossip would provide.
type fixture struct {
	instances Instances
	t         *testing.T
	ca        *pki.Authority
	addrs     atomic.Value // []Coordinator
	ended     chan error
	failback  failbackTiming
	orders    orders.Handlers
	dial      func(ctx context.Context, network, addr string) (net.Conn, error)
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	a, err := pki.OpenAuthority(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	b := &fixture{t: t, ca: a, ended: make(chan error, 1)}
	b.addrs.Store([]Coordinator(nil))
	return b
}

func (b *fixture) identity(role pki.Role, id string) *pki.Source {
	b.t.Helper()
	bundle, err := b.ca.Issue(role, id, []string{"127.0.0.1"}, time.Hour)
	if err != nil {
		b.t.Fatal(err)
	}
	s, err := pki.NewSource(bundle)
	if err != nil {
		b.t.Fatal(err)
	}
	return s
}

// session runs a session that knows the given coordinators.
func (b *fixture) session(w *work, known ...*coordinator) *Session {
	b.t.Helper()
	b.setCoordinators(known...)
	me := b.identity(pki.RoleAgent, "agent1")
	found := make(chan struct{})
	s := New(Config{
		Agent: ci.Agent{Name: "host-1", BootID: "b1", Slots: 4}, Cluster: b.ca.Cluster(),
		Coordinators: func() []Coordinator { return b.addrs.Load().([]Coordinator) },
		Found:        func() <-chan struct{} { return found },
		TLS:          func() *tls.Config { return me.ClientConfig(pki.RoleCoordinator, "", pki.ProtoHTTP) },
		Work:         w, News: w.news, Tail: tailer{}, DiskFree: func() float64 { return 0.25 },
		Boottime: func() time.Duration { return time.Since(began) + time.Second },
		Log:      slog.New(slog.DiscardHandler), Dial: b.dial, Instances: b.instances, Orders: b.orders,
	})
	s.failback = b.failback.withDefaults()
	tasks := lifecycle.NewTasks(context.Background())
	tasks.Go("session", func(ctx context.Context) { b.ended <- s.Run(ctx) })
	b.t.Cleanup(func() {
		if err := tasks.Stop(); err != nil {
			b.t.Error(err)
		}
	})
	return s
}

// setCoordinators replaces the coordinators that gossip reports.
func (b *fixture) setCoordinators(known ...*coordinator) {
	var all []Coordinator
	for _, c := range known {
		all = append(all, Coordinator{Addr: c.addr, Distance: c.distance})
	}
	b.addrs.Store(all)
}

func (b *fixture) eventually(what string, ok func() bool) {
	b.t.Helper()
	testkit.Within(b.t, testTimeout, what, ok)
}

type set struct {
	at       wire.Index
	full     bool
	assigned []ci.AttemptID
	removed  []ci.AttemptID
}

type work struct {
	news     chan struct{}
	seen     wire.Index
	progress []wire.Progress

	acks atomic.Int64
	mu   sync.Mutex
	got  []set
}

func (w *work) Fencing(after, grace time.Duration) {}

func (w *work) Acked(time.Duration) { w.acks.Add(1) }

func (w *work) Set(at wire.Index, full bool, assigned []wire.Assignment, removed []ci.AttemptID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := set{at: at, full: full, removed: removed}
	for _, a := range assigned {
		s.assigned = append(s.assigned, a.Attempt)
	}
	w.got = append(w.got, s)
}

func (w *work) sets() []set {
	w.mu.Lock()
	defer w.mu.Unlock()
	return append([]set(nil), w.got...)
}

func (w *work) Seen() wire.Index { return w.seen }

func (w *work) Progress() []wire.Progress {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.progress
}

// setProgress replaces the running attempts.
func (w *work) setProgress(p ...wire.Progress) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.progress = p
}

type tailer struct{}

func (tailer) Tail(_ context.Context, attempt ci.AttemptID, from int64, limit int, wait time.Duration) ([]logpath.Record, int64, bool, error) {
	if attempt == "gone" {
		return nil, 0, false, ci.Errorf(ci.NotFound, "no log of attempt %s", attempt)
	}
	text := fmt.Sprintf("%s from %d at most %d within %s\xff", attempt, from, limit, wait)
	return []logpath.Record{{Time: time.Unix(1, 2), Stream: logpath.Stderr, Data: []byte(text)}}, from + 1, true, nil
}

// coordinator is a fake that records its requests.
type coordinator struct {
	slipwayv1connect.UnimplementedAgentServiceHandler
	addr      string
	stop      func()
	heartbeat time.Duration
	distance  Distance
	registers chan *pb.RegisterRequest
	opens     chan *pb.AssignmentsRequest
	send      chan *pb.AssignmentsResponse
	beats     chan *pb.HeartbeatRequest
	tails     chan *pb.TailRequest

	mu          sync.Mutex
	incarnation uint64
	instance    string
	refusal     error // if set, rejects every session call
	tooOld      bool  // it answers unknown paths as releases before 0.8.0 do
	window      time.Duration
	selfFence   time.Duration
}

func (c *coordinator) set(edit func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	edit()
}

// coordinator starts a fake coordinator on its own port.
func (b *fixture) coordinator() *coordinator {
	b.t.Helper()
	c := &coordinator{
		heartbeat: 50 * time.Millisecond, registers: make(chan *pb.RegisterRequest, 100), opens: make(chan *pb.AssignmentsRequest, 100),
		send: make(chan *pb.AssignmentsResponse, 100), beats: make(chan *pb.HeartbeatRequest, 10_000), tails: make(chan *pb.TailRequest, 100),
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.t.Fatal(err)
	}
	c.addr = listener.Addr().String()
	mux := http.NewServeMux()
	mux.Handle(slipwayv1connect.NewAgentServiceHandler(c, connect.WithInterceptors(wire.ServerErrors(slog.New(slog.DiscardHandler)))))
	mux.HandleFunc("/", c.serveUnknown)
	server := &http.Server{
		Handler: mux, TLSConfig: b.identity(pki.RoleCoordinator, "c1").ServerConfig(pki.NodeRules()...),
		ErrorLog: slog.NewLogLogger(slog.DiscardHandler, slog.LevelError), ReadHeaderTimeout: testTimeout,
	}
	tasks := lifecycle.NewTasks(context.Background())
	tasks.Go("serve", func(context.Context) { _ = server.ServeTLS(listener, "", "") })
	var once sync.Once
	c.stop = func() {
		once.Do(func() {
			_ = server.Close()
			_ = tasks.Wait()
		})
	}
	b.t.Cleanup(c.stop)
	return c
}

func (c *coordinator) serveUnknown(w http.ResponseWriter, r *http.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.tooOld {
		http.NotFound(w, r)
		return
	}
	_ = connect.NewErrorWriter().Write(w, r, wire.ToConnect(ci.Errorf(ci.Forbidden, "agent1 is not a coordinator")))
}

func (c *coordinator) current(n uint64) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.refusal != nil:
		return c.refusal
	case c.incarnation > n:
		return ci.FieldErrorf(ci.Conflict, "incarnation", "session %d is over: one was opened on host other (boot b2)", n)
	case c.incarnation < n:
		return ci.FieldErrorf(ci.Conflict, "session", "session %d is not known", n)
	}
	return nil
}

func (c *coordinator) Register(_ context.Context, r *pb.RegisterRequest) (*pb.RegisterResponse, error) {
	c.registers <- r
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.refusal != nil {
		return nil, c.refusal
	}
	if c.incarnation == 0 || r.GetInstance() != c.instance {
		c.incarnation++
	}
	c.instance = r.GetInstance()
	return &pb.RegisterResponse{
		Incarnation: c.incarnation, Store: &pb.StoreInfo{Root: "s3://b/c"},
		HeartbeatSeconds: c.heartbeat.Seconds(), SelfFenceSeconds: c.selfFence.Seconds(),
	}, nil
}

func (c *coordinator) Assignments(ctx context.Context, r *pb.AssignmentsRequest, out *connect.ServerStream[pb.AssignmentsResponse]) error {
	if err := c.current(r.GetIncarnation()); err != nil {
		return err
	}
	c.opens <- r
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case m := <-c.send:
			if err := out.Send(m); err != nil {
				return err
			}
		}
	}
}

func (c *coordinator) Heartbeat(_ context.Context, r *pb.HeartbeatRequest) (*pb.HeartbeatResponse, error) {
	select {
	case c.beats <- r:
	default: // the test has seen enough
	}
	known := c.current(r.GetIncarnation()) == nil
	c.mu.Lock()
	defer c.mu.Unlock()
	return &pb.HeartbeatResponse{Known: known, ReconnectWindowSeconds: c.window.Seconds()}, nil
}

func (c *coordinator) Accept(_ context.Context, r *pb.AcceptRequest) (*pb.AcceptResponse, error) {
	return &pb.AcceptResponse{Run: true, Want: "run"}, c.current(r.GetIncarnation())
}

func (c *coordinator) Report(_ context.Context, r *pb.ReportRequest) (*pb.ReportResponse, error) {
	return &pb.ReportResponse{Accepted: true}, c.current(r.GetIncarnation())
}

func (c *coordinator) Tail(_ context.Context, r *pb.TailRequest) (*pb.TailResponse, error) {
	c.tails <- r
	return &pb.TailResponse{}, nil
}
