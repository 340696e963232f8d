package api

import (
	"context"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// Cluster connects the API to the other coordinators. The zero value is a single node that is the leader.
type Cluster struct {
	// Leader returns the leader known to this node, which may be the node itself.
	Leader func() (node string, ok bool)
	// Leads reports whether this node is the active leader.
	Leads func() bool
	// WhileLeads returns a context that ends when the given member stops being the leader.
	WhileLeads func(ctx context.Context, leader string) (context.Context, func())
	// Patiently retries call until it returns true, for as long as a leader election may take.
	Patiently func(ctx context.Context, call func() (taken bool))
	// Transport carries calls to members at https://<node id>/. Unsent reports whether one of its errors occurred
	// before the member could have received the call.
	Transport http.RoundTripper
	Unsent    func(error) bool
	// Applied waits until an entry of the log is applied here.
	Applied func(ctx context.Context, index uint64) error
	// CatchUp waits until the local state reaches the leader's current index.
	CatchUp func(ctx context.Context) error
	// Verify is like CatchUp, but commits an entry to the log.
	Verify func(ctx context.Context) error
	// HeardLeader is when this node last heard from a leader; zero is never.
	HeardLeader func() time.Time
}

// remoteLeader returns the leader and whether it is another member. It returns ci.Unavailable if no leader is known.
func (a *API) remoteLeader() (leader string, remote bool, err error) {
	leader, known := a.cfg.Cluster.Leader()
	if !known {
		return "", false, ci.Errorf(ci.Unavailable, "the cluster has no leader at the moment; nothing was changed, try again")
	}
	return leader, leader != a.cfg.Info.Node, nil
}

// waitReasonsTimeout limits a request for the leader's wait reasons.
const waitReasonsTimeout = time.Second

// PeerHandler serves the other coordinators: their forwarded API calls, and their queries for the leader's wait
// reasons and for diagnostics. The caller must ensure that only coordinators can reach it.
func (a *API) PeerHandler() http.Handler {
	mux := http.NewServeMux()
	mux.Handle(slipwayv1connect.NewPeerExplainServiceHandler(peerExplain{a}, wire.HandlerOptions(a.cfg.Log)...))
	mux.Handle(slipwayv1connect.NewDiagnosticsServiceHandler(diagnosticsService{a}, wire.HandlerOptions(a.cfg.Log)...))
	mux.Handle("/", a.withIndexHeaders(a.withConsistency(a.acceptForwarded(a.services()))))
	return withWriter(http.MaxBytesHandler(mux, maxBody))
}

// peerExplain tells the other members why steps wait.
type peerExplain struct{ a *API }

// Waiting implements PeerExplainService.
func (p peerExplain) Waiting(_ context.Context, req *pb.PeerWaitingRequest) (*pb.PeerWaitingResponse, error) {
	if !p.a.cfg.Cluster.Leads() {
		return nil, ci.Errorf(ci.Unavailable, "this coordinator is not the leader")
	}
	r := p.a.cfg.Store.View().Run(ci.RunID(req.GetRun()))
	res := &pb.PeerWaitingResponse{Steps: map[string]*pb.WaitReason{}}
	if r == nil {
		return res, nil
	}
	for _, s := range r.Steps {
		if w, ok := p.a.cfg.Explainer.Why(r.ID, s.ID); ok && s.State == ci.StepQueued {
			res.Steps[s.ID] = wire.WaitReason(&w)
		}
	}
	return res, nil
}

// waitReasons returns a function that explains why a queued step waits. On a follower, it asks the leader once per
// run.
func (a *API) waitReasons(ctx context.Context) func(ci.RunID, string) (ci.WaitReason, bool) {
	leader, remote, err := a.remoteLeader()
	if err == nil && !remote {
		return a.cfg.Explainer.Why
	}
	asked := map[ci.RunID]map[string]*pb.WaitReason{}
	return func(run ci.RunID, step string) (ci.WaitReason, bool) {
		steps, ok := asked[run]
		if !ok && err == nil {
			steps, err = a.askWaiting(ctx, leader, run)
			asked[run] = steps
		}
		if err != nil {
			return ci.WaitReason{Code: ci.WaitNoQuorum, Message: "no leader is available to schedule the step: " + err.Error()}, true
		}
		w, ok := steps[step]
		return wire.WaitReasonFrom(w), ok
	}
}

func (a *API) askWaiting(ctx context.Context, leader string, run ci.RunID) (map[string]*pb.WaitReason, error) {
	ctx, cancel := context.WithTimeout(ctx, waitReasonsTimeout)
	defer cancel()
	client := slipwayv1connect.NewPeerExplainServiceClient(&http.Client{Transport: a.cfg.Cluster.Transport}, "https://"+leader,
		connect.WithInterceptors(wire.ClientErrors()))
	res, err := client.Waiting(ctx, &pb.PeerWaitingRequest{Run: string(run)})
	return res.GetSteps(), err
}
