package proxy

import (
	"context"
	"net/netip"
	"sync"

	"github.com/slipway-ci/slipway/shared/service"
)

// permit is the permission of one open request or connection from a service. A new table can revoke it.
type permit struct {
	revokedBy func(*routes) bool
	cancel    context.CancelFunc
}

// permits holds the permits that are in use.
type permits struct {
	mu   sync.Mutex
	open map[*permit]struct{}
}

// whilePermitted returns a context that ends as soon as revokedBy is true for the current table. The caller must call release.
func (s *server) whilePermitted(ctx context.Context, revokedBy func(*routes) bool) (_ context.Context, release func()) {
	ctx, cancel := context.WithCancel(ctx)
	p := &permit{revokedBy: revokedBy, cancel: cancel}
	s.permits.mu.Lock()
	s.permits.open[p] = struct{}{}
	s.permits.mu.Unlock()
	if revokedBy(s.routes.Load()) { // the table may have changed since the call was authorized
		cancel()
	}
	return ctx, func() {
		s.permits.mu.Lock()
		delete(s.permits.open, p)
		s.permits.mu.Unlock()
		cancel()
	}
}

// revoke ends the requests and connections that a new table forbids.
func (ps *permits) revoke(rs *routes) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for p := range ps.open {
		if p.revokedBy(rs) {
			p.cancel()
		}
	}
}

// revokedBy reports whether a table forbids the caller to call the target. A missing route or a new port revokes
// nothing, because instances that stop must be able to finish their calls.
func (c call) revokedBy(rs *routes) bool {
	target, caller := rs.byKey[c.target], rs.byKey[c.caller]
	switch {
	case target == nil || caller == nil:
		return false
	case c.standIn:
		return authorizeStandIn(target, caller) != nil
	default:
		return authorize(target, caller) != nil
	}
}

// exceedsBounds reports whether a policy forbids a service to reach an external address.
func (rs *routes) exceedsBounds(key service.Key, to netip.AddrPort) bool {
	caller := rs.byKey[key]
	return caller != nil && checkBounds(caller.Egress, to) != nil
}
