package consensus

import (
	"crypto/tls"
	"errors"
	"slices"

	"golang.org/x/time/rate"

	"github.com/slipway-ci/slipway/shared/cluster/pki"
)

const (
	// memberHint is an application protocol that members offer in addition, and that no server selects.
	// It grants nothing but an exemption from LimitAgentsUntil, so it needs no proof.
	memberHint = "slipway-member"
	// A starting coordinator performs startingRate handshakes with agents per second, after the first startingBurst.
	startingRate  = 20
	startingBurst = 50
)

var errStarting = errors.New("the coordinator is starting, and too many agents are connecting")

// LimitAgentsUntil limits the rate of agents' TLS handshakes until ready is closed. It must be called before Run.
//
// A starting coordinator refuses every call of an agent, which then connects again. In a large fleet
// those handshakes would take more CPU than the replay that the agents wait for. A handshake above
// the limit fails before the key exchange, with an alert that agents treat as temporary.
func (m *Mux) LimitAgentsUntil(ready <-chan struct{}) {
	limit := rate.NewLimiter(startingRate, startingBurst)
	configure := m.tls.GetConfigForClient
	m.tls.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		select {
		case <-ready:
			return configure(hello)
		default:
		}
		offered := hello.SupportedProtos
		isAgent := slices.Contains(offered, pki.ProtoHTTP) && !slices.Contains(offered, memberHint)
		if isAgent && !limit.Allow() {
			return nil, errStarting
		}
		return configure(hello)
	}
}
