// Package join lets hosts become nodes: it trades a join token and a key for a
// kit, and keeps kits fresh. It is the only thing that the node port serves to
// those who have no certificate, so whatever comes in is a stranger's.
package join

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"log/slog"
	"maps"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/expiry"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
	"github.com/slipway-ci/slipway/shared/fleet/join"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// DefaultLife is how long a node's certificate lasts. Nodes renew it at half of
// that.
const DefaultLife = 24 * time.Hour

// Store is the replicated state as it is read here.
type Store interface{ View() *state.View }

// Config is what a Service needs.
type Config struct {
	Store    Store
	Proposer state.Proposer
	// Verify returns once the state here is as new as the leader's was.
	Verify func(ctx context.Context) error
	// Ready returns why the state here cannot be judged by yet, or nil. Optional.
	Ready func() error
	// Authority signs. Without one nobody joins here, and nobody is renewed.
	Authority *pki.Authority
	// Kit returns what every node of the role gets alike: whom to call, the gossip
	// key, the bucket, for coordinators the secret. Seeds and Coordinators have the same order.
	Kit func(role pki.Role) (join.Kit, error)
	// Refused is told of each refusal, to log and audit it: who was refused, as far
	// as that is known, and why. Optional.
	Refused func(ctx context.Context, principal, why string)
	Life    time.Duration // of certificates; default DefaultLife
	Log     *slog.Logger
	// RejoinWindow is how long after its certificate's expiry an agent may rejoin. The default is
	// DefaultRejoinWindow, and a negative value turns rejoining off.
	RejoinWindow time.Duration
	// RejoinRefused is Refused for agents that rejoin. Optional.
	RejoinRefused func(ctx context.Context, principal, why string)
	// SharedSettings are what a joining coordinator adopts, by configuration key. Optional.
	SharedSettings map[string]json.RawMessage
}

// Service serves JoinService.
type Service struct {
	cfg     Config
	callers *limiter
}

// New returns a service.
func New(cfg Config) *Service {
	cfg.Life = cmp.Or(cfg.Life, DefaultLife)
	cfg.RejoinWindow = max(0, cmp.Or(cfg.RejoinWindow, DefaultRejoinWindow))
	if cfg.Refused == nil {
		cfg.Refused = func(context.Context, string, string) {}
	}
	return &Service{cfg: cfg, callers: newLimiter()}
}

// Join lets a node in. Every no is either the same for everybody, or told only to
// who has the secret of the token it is about.
func (s *Service) Join(ctx context.Context, req *pb.JoinRequest) (*pb.JoinResponse, error) {
	kit, err := s.join(ctx, req)
	if err != nil {
		if k := ci.KindOf(err); k != ci.Unavailable && k != ci.Exhausted && k != ci.Internal {
			s.refused(ctx, req, err)
		}
		return nil, err
	}
	return &pb.JoinResponse{Kit: kit}, nil
}

func (s *Service) join(ctx context.Context, req *pb.JoinRequest) (*pb.Kit, error) {
	if err := s.able(); err != nil {
		return nil, err
	}
	token, err := pki.ParseJoinToken(req.GetToken())
	if err != nil {
		return nil, err
	}
	if !s.cfg.Authority.Trusts(token.Pin) {
		return nil, errOtherCluster()
	}
	if want := pki.Role(req.GetRole()); want != token.Role {
		return nil, ci.FieldErrorf(ci.Forbidden, "role", "this join token is for %ss, but the request is for %q", token.Role, want)
	}
	key, err := pki.KeyHash(req.GetCsr())
	if err != nil {
		return nil, err
	}
	role := ci.NodeRole(token.Role)
	if err := s.known(ctx, token, role); err != nil {
		return nil, err
	}
	nodeID, err := idFor(role, req.GetNodeId())
	if err != nil {
		return nil, err
	}
	_, err = s.cfg.Proposer.Propose(ctx, state.Command{
		Actor: ci.Actor{Kind: ci.ActorAgent, Name: nodeID},
		Op:    &state.AdmitNode{Node: ci.Node{ID: nodeID, Role: role, Name: req.GetName(), Key: key}, Hash: token.Hash()},
	})
	if err != nil {
		return nil, err
	}
	v := s.cfg.Store.View()
	used, err := v.JoinTokenFor(token.Hash(), role)
	if err != nil {
		return nil, err
	}
	node := v.NodeByKey(used.ID, key)
	if node == nil {
		return nil, ci.Errorf(ci.Unavailable, "the node has joined, but this coordinator has not applied that yet: try again")
	}
	s.cfg.Log.InfoContext(ctx, "a node has joined", "role", node.Role, "node", node.ID, "name", node.Name, "token", node.Token, "pool", node.Pool)
	return s.kit(token.Role, node.ID, req.GetCsr())
}

// known looks at a token before anything is proposed, so that strangers change nothing. One
// that is not known here may have been made a moment ago, on another member. To ask for that
// costs an empty entry of the log, which all who ask at once share; the limiter bounds it.
func (s *Service) known(ctx context.Context, token pki.JoinToken, role ci.NodeRole) error {
	if s.checkToken(token, role) == nil {
		return nil
	}
	if err := s.cfg.Verify(ctx); err != nil {
		return err
	}
	return s.checkToken(token, role)
}

// checkToken adds the wall clock to the state's checks, which use only cluster time.
func (s *Service) checkToken(token pki.JoinToken, role ci.NodeRole) error {
	v := s.cfg.Store.View()
	t, err := v.JoinTokenFor(token.Hash(), role)
	if err != nil {
		return err
	}
	if expiry.JoinToken(t, v.Stamp().Cluster, time.Now()) {
		return ci.FieldErrorf(ci.Forbidden, "token", "this join token has expired; create another")
	}
	return nil
}

// idFor is the id of a new node. A coordinator has one on its disk from before; an
// agent gets one that nobody has.
func idFor(role ci.NodeRole, asked string) (string, error) {
	switch {
	case asked == "":
		return id.New(), nil
	case role != ci.NodeCoordinator:
		return "", ci.FieldErrorf(ci.Invalid, "node_id", "an agent cannot choose its id: the cluster gives it one")
	case !id.Valid(asked):
		return "", ci.FieldErrorf(ci.Invalid, "node_id", "%q is not a valid node ID", asked)
	}
	return asked, nil
}

// Renew makes a new kit for an agent that has shown a good certificate. One that has left
// must register first: where it belongs is forgotten once its certificates must have ended.
func (s *Service) Renew(ctx context.Context, agent ci.AgentID, csr []byte) (*pb.Kit, error) {
	if err := s.able(); err != nil {
		return nil, err
	}
	if n := s.cfg.Store.View().Node(string(agent)); n != nil && n.Left != 0 {
		return nil, ci.Errorf(ci.Conflict, "agent %s has left the cluster: it gets a new certificate once it has registered again", agent)
	}
	kit, err := s.kit(pki.RoleAgent, string(agent), csr)
	if err == nil {
		s.cfg.Log.InfoContext(ctx, "renewed the certificate of an agent", "agent", agent, "until", kit.GetNotAfter().AsTime())
	}
	return kit, err
}

func (s *Service) able() error {
	if s.cfg.Authority == nil {
		return ci.Errorf(ci.Unavailable, "this coordinator does not have the cluster's CA key: use another coordinator")
	}
	if s.cfg.Ready != nil {
		return s.cfg.Ready()
	}
	return nil
}

// kit puts together what a node gets. Where it belongs stands in the state.
func (s *Service) kit(role pki.Role, nodeID string, csr []byte) (*pb.Kit, error) {
	v := s.cfg.Store.View()
	if err := v.Removed(nodeID); err != nil {
		return nil, err
	}
	cert, err := s.cfg.Authority.Sign(csr, role, nodeID, s.cfg.Life)
	if err != nil {
		return nil, err
	}
	k, err := s.cfg.Kit(role)
	if err != nil {
		return nil, err
	}
	k.Cluster, k.NodeID, k.Role = s.cfg.Authority.Cluster(), nodeID, role
	k.Bundle.Roots = s.cfg.Authority.CertPEM()
	if k.NotAfter, err = pki.NotAfter(cert); err != nil {
		return nil, err
	}
	if role == pki.RoleAgent {
		k.Pool = *v.Pool("")
		if n := v.Node(nodeID); n != nil {
			p := v.Pool(n.Pool)
			if p == nil {
				return nil, ci.Errorf(ci.Conflict, "agent %s is in pool %s, which no longer exists", nodeID, n.Pool)
			}
			k.Pool, k.Tags = *p, maps.Clone(n.Tags)
		}
	}
	if k.Pool.Isolated {
		isolate(&k)
	}
	return join.Message(&k, cert), nil
}

// isolate removes the credentials that reach beyond an agent's own tenant. The
// bucket's keys open every tenant's logs, and with the gossip key an agent could
// announce false addresses. An agent needs some gossip key to start, so it gets
// one that no other node has, and finds the coordinators in k.Coordinators.
func isolate(k *join.Kit) {
	k.Store.AccessKey, k.Store.SecretKey, k.Store.SessionToken = "", "", ""
	k.GossipKey, k.OtherKey, k.Seeds = make([]byte, len(k.GossipKey)), nil, nil
	_, _ = rand.Read(k.GossipKey) // never fails
}

// refused tells of a refusal. Whoever showed the secret of a token is known by
// that token, everybody else by where they call from.
func (s *Service) refused(ctx context.Context, req *pb.JoinRequest, why error) {
	principal := "address " + callerOf(ctx)
	if t, err := pki.ParseJoinToken(req.GetToken()); err == nil {
		for _, known := range s.cfg.Store.View().JoinTokens() {
			if known.Hash == t.Hash() {
				principal = "join token " + string(known.ID)
			}
		}
	}
	s.cfg.Refused(ctx, principal, why.Error()+" (from "+callerOf(ctx)+")")
}
