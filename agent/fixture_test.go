package agent

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/agent/runs/stepinit"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/gossip"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/s3dev/s3devtest"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/runs/caches"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestMain(m *testing.M) {
	stepinit.MaybeMain()
	unix.Umask(0o077) // a strict umask is common in users' shells
	needs.NoLeaks(m, s3devtest.Leaks()...)
}

const testTimeout = 60 * time.Second

var gossipKey = []byte("0123456789abcdef")

// fixture is a cluster with one fake coordinator, whose assignments the test controls.
type fixture struct {
	t       *testing.T
	agentID ci.AgentID // unique, because container networks are named after it
	ca      *pki.Authority
	root    string
	store   objectstore.Config
	gossip  string
	dir     string

	mu            sync.Mutex
	index         uint64
	work          []wire.Assignment
	changed       chan struct{}
	reports       []wire.Report
	states        map[string]string // attempt states from heartbeats
	refusalReason string            // from the latest heartbeat
	stops         int               // number of heartbeats that announced a stop
	tails         chan *pb.TailRequest
	tailOrders    []*pb.TailOrder
	agentOrders   []*pb.AgentOrder
	offers        []string // executors of the agent that registered last
	answers       chan *pb.AnswerRequest
	ended         chan struct{} // closed once the last agent's Run has returned
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	authority, err := pki.OpenAuthority(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	// Avoid t.TempDir, because the steps' init processes may write here until they exit.
	dir, err := os.MkdirTemp("/tmp", "slipway-agent-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	b := &fixture{
		t: t, agentID: ci.AgentID(id.New()), ca: authority, store: s3devtest.Start(t), dir: dir,
		changed: make(chan struct{}), states: map[string]string{}, tails: make(chan *pb.TailRequest, 100),
		answers: make(chan *pb.AnswerRequest, 100),
	}
	b.root = "s3://" + b.store.Bucket + "/" + authority.Cluster()
	addr := b.serve()
	g, err := gossip.Start(gossip.Config{
		NodeName: "c1", Bind: "127.0.0.1:0", Key: gossipKey, Cluster: authority.Cluster(), Log: slog.New(slog.DiscardHandler),
		Meta: gossip.Meta{Role: string(pki.RoleCoordinator), NodeID: "c1", NodeAddr: addr},
	})
	if err != nil {
		t.Fatal(err)
	}
	b.gossip = g.Addr()
	b.background("gossip", g.Run)
	return b
}

// background runs f until the test ends or stop is called.
func (b *fixture) background(name string, f func(ctx context.Context) error) (stop func()) {
	tasks := lifecycle.NewTasks(context.Background())
	tasks.Go(name, func(ctx context.Context) {
		if err := f(ctx); err != nil {
			b.t.Errorf("%s: %v", name, err)
		}
	})
	stop = sync.OnceFunc(func() {
		if err := tasks.Stop(); err != nil {
			b.t.Error(err)
		}
	})
	b.t.Cleanup(stop)
	return stop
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

// agent runs an agent until the returned function is called.
func (b *fixture) agent(change ...func(c *Config)) (stop func()) {
	b.t.Helper()
	log := slog.New(slog.DiscardHandler)
	if testing.Verbose() {
		log = slog.New(slog.NewTextHandler(b.t.Output(), nil))
	}
	ready := make(chan Info, 1)
	cfg := Config{
		Dir: b.dir + "/data", RuntimeDir: b.dir + "/run", Identity: b.identity(pki.RoleAgent, string(b.agentID)), Executors: []string{ci.ExecutorProcess},
		Bucket: b.store, GossipBind: "127.0.0.1:0", GossipKey: gossipKey, Seeds: func() []string { return []string{b.gossip} },
		StepEnv: map[string]string{"FROM_AGENT": "yes"}, Log: log,
		Ready: func(i Info) { ready <- i },
	}
	for _, f := range change {
		f(&cfg)
	}
	b.ended = make(chan struct{})
	ended := b.ended
	stop = b.background("agent", func(ctx context.Context) error { defer close(ended); return Run(ctx, cfg) })
	select {
	case i := <-ready:
		if i.ID != b.agentID || i.Name == "" {
			b.t.Errorf("agent %+v", i)
		}
	case <-time.After(testTimeout):
		b.t.Fatal("the agent does not register")
	}
	return stop
}

// assign gives the agent an attempt of a process step.
func (b *fixture) assign(id ci.AttemptID, script string, change ...func(a *wire.Assignment)) {
	a := wire.Assignment{
		Attempt: id, Fence: 7, Number: 1, Generation: 1, Tenant: "pay", Run: "01run", Workflow: "build", CacheSeed: "seed",
		Step:    ci.Step{ID: "unit", Executor: ci.ExecutorProcess, Run: script, S3: true},
		LogPath: logpath.New(b.root, "pay", "01run", string(id), 1, 7).String(),
	}
	for _, f := range change {
		f(&a)
	}
	b.update(func() { b.work = append(b.work, a) })
}

// touch expects n workspaces and creates a file in each.
func (b *fixture) touch(name string, n int) {
	b.t.Helper()
	found, err := filepath.Glob(filepath.Join(b.dir, "data", "work", "*", "*", "*"))
	if err != nil || len(found) != n {
		b.t.Fatalf("workspaces %v, %v; want %d", found, err, n)
	}
	for _, dir := range found {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			b.t.Fatal(err)
		}
	}
}

// update changes the coordinator's state and notifies the agent.
func (b *fixture) update(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
	b.index++
	close(b.changed)
	b.changed = make(chan struct{})
}

// outputs returns the outputs that a finished attempt reported.
func (b *fixture) outputs(id ci.AttemptID) map[string]string {
	b.mu.Lock()
	defer b.mu.Unlock()
	all := map[string]string{}
	for _, r := range b.reports {
		if r.Attempt == id {
			maps.Copy(all, r.Outputs)
		}
	}
	return all
}

// report waits for a committed report.
func (b *fixture) report(id ci.AttemptID, phase string) wire.Report {
	b.t.Helper()
	var r wire.Report
	b.eventually("report "+phase+" of "+string(id), func() bool {
		i := slices.IndexFunc(b.reports, func(r wire.Report) bool { return r.Attempt == id && r.Phase == phase })
		if i >= 0 {
			r = b.reports[i]
		}
		return i >= 0
	})
	return r
}

// eventually waits until the condition, called with mu held, is true.
func (b *fixture) eventually(what string, ok func() bool) {
	b.t.Helper()
	var reports any
	testkit.Within(b.t, testTimeout, what, func() bool {
		b.mu.Lock()
		defer b.mu.Unlock()
		reports = fmt.Sprintf("reports: %+v", b.reports)
		return ok()
	}, func() any { return reports })
}

// serve serves AgentService on a node port.
func (b *fixture) serve() string {
	b.t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.t.Fatal(err)
	}
	mux := http.NewServeMux()
	mux.Handle(slipwayv1connect.NewAgentServiceHandler(coordinator{b: b}, connect.WithInterceptors(wire.ServerErrors(slog.New(slog.DiscardHandler)))))
	orders.CacheNeeds.Mount(mux, func(*http.Request) (ci.AgentID, error) { return "", nil }, noCacheNeeds)
	server := &http.Server{
		Handler: mux, TLSConfig: b.identity(pki.RoleCoordinator, "c1").ServerConfig(pki.NodeRules()...), ReadHeaderTimeout: testTimeout,
		ErrorLog: slog.NewLogLogger(slog.DiscardHandler, slog.LevelError),
	}
	b.background("coordinator", func(ctx context.Context) error {
		context.AfterFunc(ctx, func() { _ = server.Close() })
		_ = server.ServeTLS(l, "", "")
		return nil
	})
	return l.Addr().String()
}

// noCacheNeeds tells an agent that no step waits for its caches, so that it may stop.
func noCacheNeeds(_ context.Context, _ ci.AgentID, producers []caches.Producer) (caches.Needs, error) {
	return caches.Needs{Verdicts: slices.Repeat([]caches.Verdict{{Need: caches.Unneeded}}, len(producers))}, nil
}

type coordinator struct {
	slipwayv1connect.UnimplementedAgentServiceHandler
	b *fixture
}

func (c coordinator) Register(_ context.Context, r *pb.RegisterRequest) (*pb.RegisterResponse, error) {
	c.b.update(func() { c.b.offers = r.GetExecutors() })
	return &pb.RegisterResponse{Incarnation: 1, Store: &pb.StoreInfo{Root: c.b.root}, HeartbeatSeconds: 0.1}, nil
}

func (c coordinator) Assignments(ctx context.Context, _ *pb.AssignmentsRequest, out *connect.ServerStream[pb.AssignmentsResponse]) error {
	for {
		c.b.mu.Lock()
		m := &pb.AssignmentsResponse{Index: &pb.SetIndex{Epoch: 1, Applied: c.b.index}, Full: true, Tails: c.b.tailOrders, Orders: c.b.agentOrders}
		c.b.tailOrders, c.b.agentOrders = nil, nil
		changed := c.b.changed
		for i := range c.b.work {
			if a, err := wire.AssignmentMessage(&c.b.work[i]); err == nil && !c.finished(c.b.work[i].Attempt) {
				m.Assignments = append(m.Assignments, a)
			}
		}
		c.b.mu.Unlock()
		if err := out.Send(m); err != nil {
			return err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}

// finished reports whether an attempt has sent its last report. The caller holds mu.
func (c coordinator) finished(id ci.AttemptID) bool {
	return slices.ContainsFunc(c.b.reports, func(r wire.Report) bool { return r.Attempt == id && r.Phase != wire.PhaseExited })
}

func (c coordinator) Heartbeat(_ context.Context, r *pb.HeartbeatRequest) (*pb.HeartbeatResponse, error) {
	c.b.mu.Lock()
	defer c.b.mu.Unlock()
	c.b.refusalReason = r.GetRefuses()
	if r.GetStopping() {
		c.b.stops++
	}
	for _, p := range r.GetAttempts() {
		c.b.states[p.GetAttempt()] = p.GetState()
	}
	return &pb.HeartbeatResponse{Known: true}, nil
}

func (c coordinator) Accept(context.Context, *pb.AcceptRequest) (*pb.AcceptResponse, error) {
	return &pb.AcceptResponse{Run: true, Want: "run"}, nil
}

func (c coordinator) Report(_ context.Context, m *pb.ReportRequest) (*pb.ReportResponse, error) {
	r, err := wire.ReportFrom(m)
	if err != nil {
		return nil, err
	}
	c.b.mu.Lock()
	defer c.b.mu.Unlock()
	if !slices.ContainsFunc(c.b.reports, func(o wire.Report) bool { return o.Attempt == r.Attempt && o.Phase == r.Phase }) {
		c.b.reports = append(c.b.reports, *r)
	}
	return &pb.ReportResponse{Accepted: true}, nil
}

func (c coordinator) Tail(_ context.Context, r *pb.TailRequest) (*pb.TailResponse, error) {
	c.b.tails <- r
	return &pb.TailResponse{}, nil
}

func (c coordinator) Answer(_ context.Context, r *pb.AnswerRequest) (*pb.AnswerResponse, error) {
	c.b.answers <- r
	return &pb.AnswerResponse{}, nil
}

// sendOrder sends an order to the agent and returns its answer.
func (b *fixture) sendOrder(o *pb.AgentOrder) *pb.AnswerRequest {
	b.t.Helper()
	b.update(func() { b.agentOrders = append(b.agentOrders, o) })
	select {
	case r := <-b.answers:
		return r
	case <-time.After(testTimeout):
		b.t.Fatalf("no answer to %v", o)
		return nil
	}
}
