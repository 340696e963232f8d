package consensus

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"github.com/hashicorp/raft"
	"github.com/slipway-ci/slipway/coordinator/cluster/membership"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/version"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	promiseFile  = "promise"
	helloTimeout = 2 * time.Second
)

// Seen is a coordinator discovered through gossip. Gossip does not prove its identity; Hello does.
type Seen struct {
	ID   string
	Addr string // of its node port
}

// promise is the node's persistent vote for the candidate that may bootstrap the cluster. Changing it
// requires the lock, and reading it does not.
type promise struct {
	path string
	mu   sync.Mutex // held while the promise changes, and while this node bootstraps
	to   atomic.Pointer[string]
}

func openPromise(dir string) (*promise, error) {
	p := &promise{path: filepath.Join(dir, promiseFile)}
	data, err := os.ReadFile(p.path)
	to := strings.TrimSpace(string(data))
	switch {
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("cannot read the bootstrap promise: %w", err)
	case err == nil && !id.Valid(to):
		return nil, ci.Errorf(ci.Internal, "%s does not hold a node id: restore it, or give the node an empty directory", p.path)
	}
	p.to.Store(&to)
	return p, nil
}

// candidate returns the node that has the promise, or "".
func (p *promise) candidate() string { return *p.to.Load() }

// set persists the promise and then publishes it.
func (p *promise) set(to string) error {
	if p.candidate() == to {
		return nil
	}
	if err := writePrivateFile(p.path, to+"\n"); err != nil {
		return ci.Errorf(ci.Internal, "cannot save the promise to let %s create the cluster: %w", to, err)
	}
	p.to.Store(&to)
	return nil
}

// HasState reports whether the node is, or was, a member of a cluster.
func (n *Node) HasState() bool { return n.raft.LastIndex() > 0 }

// MembershipHandler serves ClusterPeerService to other coordinators.
func (n *Node) MembershipHandler() (path string, handler http.Handler) {
	path, inner := slipwayv1connect.NewClusterPeerServiceHandler(clusterPeer{n}, wire.HandlerOptions(n.cfg.Log)...)
	return path, n.Members(inner)
}

// clusterPeer serves other coordinators, including those that are not Raft members yet.
type clusterPeer struct{ n *Node }

// Hello implements ClusterPeerService. It fails once Raft has shut down, so that a stopping process does not
// count as a live member.
func (h clusterPeer) Hello(ctx context.Context, req *pb.HelloRequest) (*pb.HelloResponse, error) {
	if h.n.raft.State() == raft.Shutdown {
		return nil, ci.Errorf(ci.Unavailable, "coordinator %s is stopping", h.n.cfg.ID)
	}
	if !req.GetBrief() && req.GetRead() == nil {
		res := h.n.hello()
		if req.GetClocks() {
			res.Clocks = h.n.clockMessage()
		}
		return res, nil
	}
	res := &pb.HelloResponse{Node: h.n.cfg.ID, Cluster: h.n.cfg.ClusterID, Term: h.n.raft.CurrentTerm()}
	var err error
	if req.GetRead() != nil {
		res.StateIndex, err = h.n.confirmedIndex(ctx, req.GetRead())
	}
	return res, err
}

func (n *Node) hello() *pb.HelloResponse {
	leader, _ := n.LeaderID()
	var keys uint64
	var agents []string
	if n.cfg.Keys != nil {
		keys, agents = n.cfg.Keys()
	}
	level := state.Level
	if n.fakeOldVersion.Load() {
		level = 0
	}
	res := &pb.HelloResponse{
		Node: n.cfg.ID, Cluster: n.cfg.ClusterID, Zone: n.cfg.Zone, Api: n.cfg.API, Version: version.Version,
		HasState: n.HasState(), Expect: int32(n.cfg.Expect), Promised: n.promise.candidate(),
		State: stateNames[n.raft.State()], Term: n.raft.CurrentTerm(), Leader: leader,
		Applied: n.raft.AppliedIndex(), Last: n.raft.LastIndex(), StateIndex: n.Index(),
		Level: int32(level), Sums: n.checksums.message(), Keys: keys, Behind: agents, Build: n.build(),
		Roster: n.roster.message(),
	}
	if n.cfg.Health != nil {
		var store error
		res.Warnings, store = n.cfg.Health()
		if store != nil {
			res.StoreProblem = strings.ToValidUTF8(ci.Cut(store.Error(), state.MaxRefusal), "")
		}
	}
	latency := n.Latency()
	res.FsyncSeconds = knownSeconds(latency.Fsync)
	res.CommitSeconds = knownSeconds(latency.Commit)
	res.Warnings = append(res.Warnings, latency.Warnings()...)
	return res
}

func knownSeconds(d time.Duration) *float64 {
	if d == 0 {
		return nil
	}
	return new(d.Seconds())
}

// Promise implements ClusterPeerService. Candidates call it on their own behalf.
func (h clusterPeer) Promise(ctx context.Context, req *pb.PromiseRequest) (*pb.PromiseResponse, error) {
	if !id.Valid(req.GetCandidate()) {
		return nil, ci.FieldErrorf(ci.Invalid, "candidate", "%q is not a valid node ID", req.GetCandidate())
	}
	granted, why, err := h.n.promiseTo(ctx, req.GetCandidate())
	if err != nil {
		return nil, err
	}
	return &pb.PromiseResponse{Granted: granted, Promised: h.n.promise.candidate(), Why: why}, nil
}

func (n *Node) promiseTo(ctx context.Context, candidate string) (granted bool, why string, err error) {
	p := n.promise
	p.mu.Lock()
	defer p.mu.Unlock()
	granted, why = membership.Promise(n.cfg.ID, p.candidate(), candidate, n.HasState(), func(other string) bool {
		h, err := n.Hello(ctx, other)
		return err == nil && !h.GetHasState() && h.GetPromised() != "" && h.GetPromised() != other
	})
	if granted {
		err = p.set(candidate)
	}
	return granted && err == nil, why, err
}

// Hello returns another coordinator's identity and status. The transport verifies that the responder has that
// node's certificate.
func (n *Node) Hello(ctx context.Context, node string) (*pb.HelloResponse, error) {
	return n.askHello(ctx, node, &pb.HelloRequest{})
}

func (n *Node) askHello(ctx context.Context, node string, req *pb.HelloRequest) (*pb.HelloResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	res, err := n.membershipClient(node).Hello(ctx, req)
	switch {
	case err != nil:
		return nil, wire.FromConnect(err)
	case res.GetNode() != node || res.GetCluster() != n.cfg.ClusterID:
		return nil, ci.Errorf(ci.Internal, "expected node %s of cluster %s, but node %s of cluster %s responded", node, n.cfg.ClusterID, res.GetNode(), res.GetCluster())
	}
	if req.GetClocks() {
		n.recordClocks(node, res.GetClocks())
	}
	return res, nil
}

func (n *Node) membershipClient(node string) slipwayv1connect.ClusterPeerServiceClient {
	return slipwayv1connect.NewClusterPeerServiceClient(&http.Client{Transport: n.Transport()}, "https://"+node,
		connect.WithReadMaxBytes(maxHello))
}

// maxHello leaves space for the clocks of 20,000 agents.
const maxHello = 1 << 20

// HelloAll calls Hello on the nodes concurrently, and returns the responses and the errors by node ID.
func (n *Node) HelloAll(ctx context.Context, nodes []string) (map[string]*pb.HelloResponse, map[string]error) {
	return n.askAll(ctx, nodes, &pb.HelloRequest{})
}

func (n *Node) askAll(ctx context.Context, nodes []string, req *pb.HelloRequest) (map[string]*pb.HelloResponse, map[string]error) {
	answers, errs := make(map[string]*pb.HelloResponse), make(map[string]error)
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, node := range nodes {
		wg.Add(1)
		started := n.tasks.Go("hello", func(context.Context) {
			defer wg.Done()
			h, err := n.askHello(ctx, node, req)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				errs[node] = err
			} else {
				answers[node] = h
			}
		})
		if !started {
			wg.Done()
		}
	}
	wg.Wait()
	return answers, errs
}
