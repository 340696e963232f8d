package dispatch

import (
	"context"
	"errors"
	"fmt"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
	"github.com/slipway-ci/slipway/shared/wire"
)

type peerKey struct{}

type peer struct {
	identity pki.Identity
	err      error
}

func withPeer(ctx context.Context, identity pki.Identity, err error) context.Context {
	return context.WithValue(ctx, peerKey{}, peer{identity, err})
}

// caller returns the agent that the client certificate identifies. Identities in a message are never trusted.
func (s *Service) caller(ctx context.Context) (ci.AgentID, error) {
	p, ok := ctx.Value(peerKey{}).(peer)
	switch {
	case !ok:
		return "", ci.Errorf(ci.Unauthenticated, "the call did not come over the node port")
	case p.err != nil:
		return "", p.err
	case p.identity.Role != pki.RoleAgent:
		return "", ci.Errorf(ci.Forbidden, "%s is not an agent", p.identity)
	}
	if s.cfg.Ready != nil {
		if err := s.cfg.Ready(); err != nil {
			return "", err
		}
	}
	if id := s.cfg.Store.View().Cluster().ID; p.identity.Cluster != id {
		return "", ci.Errorf(ci.Forbidden, "%s belongs to a different cluster than %s", p.identity, id)
	}
	// A removal takes effect immediately, even on an existing connection.
	if err := s.cfg.Store.View().Removed(p.identity.NodeID); err != nil {
		return "", err
	}
	return ci.AgentID(p.identity.NodeID), nil
}

// The fields of the errors that end a session. FieldIncarnation means that another process has opened a newer
// session, so the caller must exit. FieldSession means that the session is unknown, for example after a
// restore, so the agent must register again.
const (
	FieldIncarnation = "incarnation"
	FieldSession     = "session"
)

// checkSession returns the agent, or an error if the session is unknown or a later registration has replaced
// it.
func checkSession(v *state.View, id ci.AgentID, incarnation uint64) (*ci.Agent, error) {
	a := v.Agent(id)
	if a == nil {
		return nil, ci.FieldErrorf(ci.Conflict, FieldSession, "agent %s is not registered here", id)
	}
	if a.Incarnation < incarnation {
		return nil, ci.FieldErrorf(ci.Conflict, FieldSession, "session %d of agent %s (%s) is unknown to this coordinator, whose latest session is %d", incarnation, id, a.Name, a.Incarnation)
	}
	if a.Incarnation > incarnation {
		return nil, replacedBy(a, fmt.Sprintf("session %d of agent %s (%s) has been replaced: session %d was opened after it", incarnation, id, a.Name, a.Incarnation))
	}
	return a, nil
}

// replacedBy returns the error for a process whose session a successor has taken. The text must name the successor's
// host, because an agent of 0.8.0 searches it for its own boot ID.
func replacedBy(successor *ci.Agent, what string) error {
	err := ci.FieldErrorf(ci.Conflict, FieldIncarnation, "%s, on host %s", what, state.HostOf(successor))
	return &wire.ReplacedError{Err: err, BootID: successor.BootID}
}

// session authenticates the caller and checks its session. If the session is unknown, it catches up with the
// leader and checks again. Otherwise an agent would lose its session by moving to a member that lags.
func (s *Service) session(ctx context.Context, incarnation uint64) (*ci.Agent, *state.View, error) {
	id, err := s.caller(ctx)
	if err != nil {
		return nil, nil, err
	}
	v := s.cfg.Store.View()
	a, err := checkSession(v, id, incarnation)
	if fieldOf(err) == FieldSession {
		if err := s.cfg.Verify(ctx); err != nil {
			return nil, nil, err
		}
		v = s.cfg.Store.View()
		a, err = checkSession(v, id, incarnation)
	}
	return a, v, err
}

func fieldOf(err error) string {
	e, isKnown := errors.AsType[*ci.Error](err)
	if isKnown {
		return e.Field
	}
	return ""
}

func agentActor(a *ci.Agent) ci.Actor { return ci.Actor{Kind: ci.ActorAgent, Name: a.Name} }
