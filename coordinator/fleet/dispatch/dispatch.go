// Package dispatch is the coordinator's side of the agent protocol. It streams assignments to agents, commits
// their reports to the Raft log, and detects missed heartbeats. DESIGN.md describes the protocol.
package dispatch

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// maxMessage limits the size of a request from an agent. The largest is a page of log records; see TailOrder.
const maxMessage = 16 << 20

// Store is the replicated state as dispatch reads it.
type Store interface {
	View() *state.View
	Watch() *state.Watcher
}

// Proposer commits commands to the Raft log.
type Proposer interface {
	state.Proposer
	// ProposeAll proposes several commands in order, and returns the error of each.
	ProposeAll(ctx context.Context, cmds []state.Command) []error
}

// Config configures a Service. Zero durations get their defaults.
type Config struct {
	Store    Store
	Proposer Proposer
	// Members gives access to the other coordinators. The zero value means that there are none.
	Members Members
	// Verify returns nil once a quorum has confirmed, after the call began, that this node is the leader or
	// has caught up with the leader.
	Verify func(ctx context.Context) error
	// Ready returns an error while the local state is incomplete. During log replay, agents would appear
	// unknown and their attempts deleted. Optional.
	Ready func() error
	// Now returns the leader's running cluster time. The default is the time of the last log entry.
	Now func() ci.ClusterTime
	// Next returns a run's next ops, so that the report of its last step can end the run in the same log
	// entry. If it is nil, the engine ends the run.
	Next func(*ci.Run) []state.Op
	// Root is the location of the cluster's objects: s3://bucket/prefix/<cluster id>.
	Root string
	// Mark is the fingerprint of the object store settings in new node credentials. An agent whose
	// credentials have a different one renews them.
	Mark string
	// Renew issues new node credentials to an agent with a valid certificate. Nil disables renewal.
	Renew func(ctx context.Context, id ci.AgentID, csr []byte) (*pb.Kit, error)
	// Cloud issues services' cloud credentials. Optional.
	Cloud Cloud
	// OnClock receives the time that an agent reports in a heartbeat. It must not block. Optional.
	OnClock func(agent ci.AgentID, wall time.Time)
	// Peer authenticates the sender of a request. The default uses the TLS client certificate.
	Peer func(*http.Request) (pki.Identity, error)

	Heartbeat    time.Duration // the interval sent to agents; default 3 s
	SuspectAfter time.Duration // time without a heartbeat until an agent is marked silent; default 10 s
	// Checkpoint limits how far an agent's Seen time in the state may lag behind its last acknowledged
	// heartbeat; default 5 s.
	Checkpoint time.Duration
	Fencing    ci.Fencing // sent to agents when they register
	Log        *slog.Logger
}

// Service serves AgentService. Its streams close when Run returns.
type Service struct {
	cfg           Config
	hub           *hub
	hosts         *hostFeed
	tails         *tailTable
	orders        *orderTable
	liveness      *livenessTracker
	heartbeats    chan *heartbeat
	conflicts     reportLimiter
	refusals      reportLimiter
	registrations sessionLimiter

	cloudAudits cloudAudits
}

var _ slipwayv1connect.AgentServiceHandler = agentService{}

// New returns a service.
func New(cfg Config) *Service {
	cfg.Heartbeat = cmp.Or(cfg.Heartbeat, 3*time.Second)
	cfg.SuspectAfter = cmp.Or(cfg.SuspectAfter, 10*time.Second)
	cfg.Checkpoint = cmp.Or(cfg.Checkpoint, 5*time.Second)
	cfg.Fencing = cfg.Fencing.WithDefaults()
	cfg.Members = cfg.Members.withDefaults()
	if cfg.Now == nil {
		cfg.Now = func() ci.ClusterTime { return cfg.Store.View().Stamp().Cluster }
	}
	if cfg.Peer == nil {
		cfg.Peer = func(r *http.Request) (pki.Identity, error) { return pki.PeerIdentity(r.TLS) }
	}
	return &Service{
		cfg:        cfg,
		hub:        newHub(),
		hosts:      newHostFeed(),
		tails:      newTailTable(),
		orders:     &orderTable{pending: map[string]*pendingOrder{}},
		liveness:   newLivenessTracker(),
		heartbeats: make(chan *heartbeat, 256),
	}
}

// Handler serves AgentService to agents.
func (s *Service) Handler() (path string, handler http.Handler) {
	opts := append(wire.HandlerOptions(s.cfg.Log), connect.WithReadMaxBytes(maxMessage))
	path, inner := slipwayv1connect.NewAgentServiceHandler(agentService{s}, opts...)
	return path, s.withIdentity(inner)
}

// withIdentity adds the caller's identity to the request context; see caller.
func (s *Service) withIdentity(inner http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		identity, err := s.cfg.Peer(r)
		inner.ServeHTTP(w, r.WithContext(withPeer(r.Context(), identity, err)))
	})
}

// Run wakes streams and processes heartbeats until ctx ends. It then closes every stream, so that agents
// immediately move to another coordinator.
func (s *Service) Run(ctx context.Context) error {
	defer s.hub.stop()
	defer s.hosts.stop()
	var g lifecycle.Group
	g.Add("wake streams", s.watch)
	g.Add("answer heartbeats", s.runHeartbeats)
	return g.Run(ctx)
}

func (s *Service) watch(ctx context.Context) error {
	w := s.cfg.Store.Watch()
	defer w.Close()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-w.C():
			c := w.Changed()
			s.hub.wake(c)
			s.hosts.publish(c, s.cfg.Store.View())
		}
	}
}

// propose commits an op on behalf of an agent or the system.
func (s *Service) propose(ctx context.Context, actor ci.Actor, op state.Op) error {
	_, err := s.cfg.Proposer.Propose(ctx, state.Command{Actor: actor, Op: op})
	return err
}

// proposeAll commits several ops as the system in one batch, and returns the error of each.
func (s *Service) proposeAll(ctx context.Context, ops []state.Op) []error {
	cmds := make([]state.Command, len(ops))
	for i, op := range ops {
		cmds[i] = state.Command{Actor: ci.System, Op: op}
	}
	return s.cfg.Proposer.ProposeAll(ctx, cmds)
}
