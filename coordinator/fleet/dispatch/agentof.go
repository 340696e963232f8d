package dispatch

import (
	"net/http"

	"github.com/slipway-ci/slipway/shared/ci"
)

// AgentOf authenticates the agent that sent a request on the node port, for a handler that is not an RPC.
func (s *Service) AgentOf(r *http.Request) (ci.AgentID, error) {
	identity, err := s.cfg.Peer(r)
	return s.caller(withPeer(r.Context(), identity, err))
}
