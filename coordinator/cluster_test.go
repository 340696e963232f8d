package coordinator

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/coordinator/cluster/consensus"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/freeport"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/s3dev/s3devtest"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// testMember is a coordinator that a test can stop, kill and restart.
type testMember struct {
	t     *testing.T
	cfg   Config
	tasks *lifecycle.Tasks
	ended chan error
	ready chan Info

	mu   sync.Mutex
	c    *coordinator
	info Info
}

// testCluster is three coordinators in one process.
type testCluster struct {
	t       *testing.T
	ca      *pki.Authority
	store   objectstore.Config
	members []*testMember
	token   string
}

// newTestCluster starts three coordinators: the first bootstraps the cluster, and the others are added. edit
// may change each configuration.
func newTestCluster(t *testing.T, edit func(*Config)) *testCluster {
	t.Helper()
	dir := t.TempDir()
	ca, err := pki.OpenAuthority(filepath.Join(dir, "ca"))
	if err != nil {
		t.Fatal(err)
	}
	// A member restarts at the same address; see TestClusterLosesNoWritesWhenMembersMove.
	addresses, err := freeport.Reserve(3)
	if err != nil {
		t.Fatal(err)
	}
	f := &testCluster{t: t, ca: ca, store: s3devtest.Start(t)}
	for i := range 3 {
		s := &testMember{t: t, cfg: Config{
			Dir: filepath.Join(dir, fmt.Sprint("c", i)), Listen: "127.0.0.1:0", NodeListen: addresses[i],
			Authority: ca, Bucket: f.store, Prefix: "ci",
			GossipBind: "127.0.0.1:0", GossipKey: []byte("0123456789abcdef0123456789abcdef"),
			Seeds: f.gossip, Profile: consensus.Region().Times(2), // the default of raft_multiplier
			Heartbeat: 300 * time.Millisecond,
			Log:       slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn})).With("node", i),
		}}
		if i == 0 {
			s.cfg.BootstrapExpect = 1
		}
		if edit != nil {
			edit(&s.cfg)
		}
		f.members = append(f.members, s)
	}
	t.Cleanup(func() {
		var all lifecycle.Group
		for _, s := range f.members {
			all.Add("stop", func(context.Context) error { s.kill(); return nil })
		}
		_ = all.Run(context.Background())
	})
	for i, s := range f.members {
		s.start()
		if i > 0 {
			f.add(s)
		}
		s.waitReady()
	}
	f.token = secretOf(t, f.members[0].currentInfo().TokenFile)
	return f
}

// gossip returns the gossip addresses of the running members.
func (f *testCluster) gossip() (addrs []string) {
	for _, s := range f.members {
		if c := s.wired(); c != nil {
			addrs = append(addrs, c.gossip.Addr())
		}
	}
	return addrs
}

// add makes s a voter.
func (f *testCluster) add(s *testMember) {
	f.t.Helper()
	ctx, cancel := context.WithTimeout(f.t.Context(), testTimeout)
	defer cancel()
	c := s.wired()
	if err := f.leader().wired().node.Join(ctx, c.identity.NodeID, c.mux.Addr().String()); err != nil {
		f.t.Fatal(err)
	}
}

// leader waits for a leader and returns it.
func (f *testCluster) leader() *testMember {
	f.t.Helper()
	var found *testMember
	eventually(f.t, "a leader", func() bool {
		for _, s := range f.members {
			if c := s.wired(); c != nil && c.node.IsLeader() {
				found = s
			}
		}
		return found != nil
	})
	return found
}

// followers returns the members other than the current leader.
func (f *testCluster) followers() (out []*testMember) {
	leader := f.leader()
	for _, s := range f.members {
		if s != leader && s.wired() != nil {
			out = append(out, s)
		}
	}
	return out
}

func touch(t *testing.T, file string) {
	t.Helper()
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
}

func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	testkit.Within(t, testTimeout, what, ok)
}

// start runs the coordinator.
func (s *testMember) start() {
	s.t.Helper()
	s.tasks = lifecycle.NewTasks(context.Background())
	s.ended, s.ready = make(chan error, 1), make(chan Info, 1)
	up, cfg, ended, ready := make(chan struct{}), s.cfg, s.ended, s.ready
	cfg.Ready = func(i Info) {
		s.mu.Lock()
		s.info = i
		s.mu.Unlock()
		ready <- i
	}
	cfg.inspect = func(c *coordinator) {
		s.mu.Lock()
		s.c = c
		s.mu.Unlock()
		close(up)
	}
	s.tasks.Go("coordinator", func(ctx context.Context) { ended <- Run(ctx, cfg) })
	select {
	case <-up:
	case err := <-ended:
		s.t.Fatalf("a coordinator ended: %v", err)
	}
}

func (s *testMember) waitReady() {
	s.t.Helper()
	select {
	case <-s.ready:
	case err := <-s.ended:
		s.t.Fatalf("a coordinator ended: %v", err)
	case <-time.After(testTimeout):
		s.t.Fatal("a coordinator did not get ready")
	}
}

// wired returns the running coordinator; nil when it is down.
func (s *testMember) wired() *coordinator {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.c
}

func (s *testMember) currentInfo() Info {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.info
}

// kill simulates a crash: Raft stops immediately, without a leadership transfer.
func (s *testMember) kill() {
	c := s.wired()
	if c == nil {
		return
	}
	c.node.Abandon()
	_ = c.node.Close()
	s.stop()
}

// stop ends the coordinator as SIGTERM would.
func (s *testMember) stop() {
	s.mu.Lock()
	s.c = nil
	s.mu.Unlock()
	_ = s.tasks.Stop()
	if err := <-s.ended; err != nil {
		s.t.Errorf("a coordinator ended badly: %v", err)
	}
}

// client calls one member.
type client struct {
	runs  slipwayv1connect.RunServiceClient
	admin slipwayv1connect.AdminServiceClient
	http  *http.Client
	url   string
}

// bearer authenticates requests with the initial token.
func (f *testCluster) bearer() connect.Interceptor {
	return connect.UnaryInterceptorFunc(func(next connect.UnaryFunc) connect.UnaryFunc {
		return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
			req.Header().Set("Authorization", "Bearer "+f.token)
			return next(ctx, req)
		}
	})
}

func (f *testCluster) client(s *testMember) *client {
	tr := &http.Transport{}
	f.t.Cleanup(tr.CloseIdleConnections)
	c := &client{http: &http.Client{Transport: tr}, url: "http://" + s.currentInfo().Listen}
	opts := connect.WithInterceptors(wire.ClientErrors(), f.bearer())
	c.runs = slipwayv1connect.NewRunServiceClient(c.http, c.url, opts)
	c.admin = slipwayv1connect.NewAdminServiceClient(c.http, c.url, opts)
	return c
}

const idleWorkflow = `
name: idle
steps:
  - { id: build, executor: process, run: "true" }
`

// Any member accepts a write, and its reads include the writes that it has acknowledged.
func TestClusterAnswersAnywhere(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	f := newTestCluster(t, nil)
	for i, s := range f.members {
		c := f.client(s)
		res, err := c.runs.SubmitRun(t.Context(), &pb.SubmitRunRequest{WorkflowYaml: idleWorkflow, IdempotencyKey: fmt.Sprint("k", i)})
		if err != nil {
			t.Fatalf("member %d: %v", i, err)
		}
		if _, err := c.runs.GetRun(t.Context(), &pb.GetRunRequest{Run: res.GetRun().GetId()}); err != nil {
			t.Errorf("member %d does not show what it acknowledged: %v", i, err)
		}
		// The same key through another member is the same run.
		again, err := f.client(f.members[(i+1)%3]).runs.SubmitRun(t.Context(), &pb.SubmitRunRequest{WorkflowYaml: idleWorkflow, IdempotencyKey: fmt.Sprint("k", i)})
		if err != nil || !again.GetExisted() || again.GetRun().GetId() != res.GetRun().GetId() {
			t.Errorf("again through another member: %v, %v", again, err)
		}
	}
	_, err := f.client(f.followers()[0]).runs.SubmitRun(t.Context(), &pb.SubmitRunRequest{WorkflowYaml: "name: x\nsteps: 7\n"})
	if ci.KindOf(err) != ci.Invalid || !strings.Contains(err.Error(), "steps") || len(wire.Problems(err)) == 0 {
		t.Errorf("a refusal lost its meaning on the way: %v", err)
	}
	// gRPC goes through a follower as well, with its trailers.
	tr := &http.Transport{Protocols: new(http.Protocols)}
	tr.Protocols.SetUnencryptedHTTP2(true)
	defer tr.CloseIdleConnections()
	follower := f.client(f.followers()[1])
	grpc := slipwayv1connect.NewRunServiceClient(&http.Client{Transport: tr}, follower.url, connect.WithGRPC(),
		connect.WithInterceptors(wire.ClientErrors(), f.bearer()))
	if _, err := grpc.SubmitRun(t.Context(), &pb.SubmitRunRequest{WorkflowYaml: idleWorkflow}); err != nil {
		t.Errorf("gRPC through a follower: %v", err)
	}
	if _, err := grpc.SubmitRun(t.Context(), &pb.SubmitRunRequest{WorkflowYaml: "name: x\nsteps: 7\n"}); ci.KindOf(err) != ci.Invalid || len(wire.Problems(err)) == 0 {
		t.Errorf("a refusal over gRPC: %v", err)
	}
	// The member that receives an oversized request refuses it.
	if _, err := follower.runs.SubmitRun(t.Context(), &pb.SubmitRunRequest{WorkflowYaml: strings.Repeat("#", 5<<20)}); ci.KindOf(err) != ci.Exhausted {
		t.Errorf("too large: %v", err)
	}
}
