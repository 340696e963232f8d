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

// Cluster is this node's place among the coordinators. The zero value is one
// that is alone, and leads.
type Cluster struct {
	// Leader names the leader that this node knows of, which may be this node.
	Leader func() (node string, ok bool)
	// Leads reports whether this node is in a term of its own.
	Leads func() bool
	// WhileLeads bounds a call by the time that a member leads.
	WhileLeads func(ctx context.Context, leader string) (context.Context, func())
	// Patiently makes a call until it is taken, for as long as the cluster may be
	// without a leader after it has lost one.
	Patiently func(ctx context.Context, call func() (taken bool))
	// Transport carries calls to members, https://<node id>/; Unsent reports
	// whether one of its errors came before the member can have seen the call.
	Transport http.RoundTripper
	Unsent    func(error) bool
	// Applied waits until an entry of the log is applied here.
	Applied func(ctx context.Context, index uint64) error
	// CatchUp waits until the state here is as far as the leader's is now.
	CatchUp func(ctx context.Context) error
	// Verify is CatchUp with proof: it commits an entry to the log.
	Verify func(ctx context.Context) error
	// HeardLeader is when this node last heard from a leader; zero is never.
	HeardLeader func() time.Time
}

// elsewhere returns the leader when it is another member. It is ci.Unavailable
// when nobody is known to lead.
func (a *API) elsewhere() (leader string, yes bool, err error) {
	c := a.cfg.Cluster
	if c.Leader == nil {
		return "", false, nil
	}
	leader, known := c.Leader()
	if !known {
		return "", false, ci.Errorf(ci.Unavailable, "the cluster has no leader at the moment; nothing was changed, try again")
	}
	return leader, leader != a.cfg.Info.Node, nil
}

// waitingWithin bounds how long a page waits for the leader's reasons.
const waitingWithin = time.Second

// PeerHandler serves the other coordinators: the API itself, for calls that they
// hand on, and what only the leader knows. Who else could call must be kept out
// before it.
func (a *API) PeerHandler() http.Handler {
	mux := http.NewServeMux()
	mux.Handle(slipwayv1connect.NewPeerExplainServiceHandler(peerExplain{a}, wire.HandlerOptions(a.cfg.Log)...))
	mux.Handle("/", a.stamped(a.fresh(a.forwarded(a.services()))))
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

// whys answers why queued steps wait. Where another member leads, it is asked once
// for each run of a page.
func (a *API) whys(ctx context.Context) func(ci.RunID, string) (ci.WaitReason, bool) {
	leader, elsewhere, err := a.elsewhere()
	if err == nil && !elsewhere {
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
	ctx, cancel := context.WithTimeout(ctx, waitingWithin)
	defer cancel()
	client := slipwayv1connect.NewPeerExplainServiceClient(&http.Client{Transport: a.cfg.Cluster.Transport}, "https://"+leader,
		connect.WithInterceptors(wire.ClientErrors()))
	res, err := client.Waiting(ctx, &pb.PeerWaitingRequest{Run: string(run)})
	return res.GetSteps(), err
}
