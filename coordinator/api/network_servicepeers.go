package api

import (
	"cmp"
	"net/url"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// renderCalls returns what a service calls. Of a tenant that the caller cannot see, it shows
// only what the service itself can find out: whether the calls that its own file names are accepted.
func renderCalls(v *state.View, who Caller, s *service.Service) (calls []*pb.ServicePeer) {
	own := v.Route(s.Key)
	if own == nil {
		return nil
	}
	for _, p := range own.Peers {
		target, address, _, _ := own.Resolve(p.Name)
		m := &pb.ServicePeer{Name: p.Name, Kind: "service", Environment: target.Environment, State: "unavailable"}
		switch peer := v.Route(target); {
		case address != "":
			m.Kind = "external"
			m.State, m.Policy = externalPeerState(egressToShow(v, s), address)
			if u, err := url.Parse(address); err == nil {
				m.Host = u.Host
			}
		case peer == nil:
		case target.Resource() != "":
			m.Kind, m.State = "database", renderService(v, v.Service(target)).GetState()
		case who.sees(peer.Tenant) && peer.Allows(own):
			m.Service, m.State = target.Service, renderService(v, v.Service(target)).GetState()
			m.Verdict = renderServiceVerdict(v, v.Service(target))
		case who.sees(peer.Tenant):
			m.Service, m.State = target.Service, "refused"
		case peer.Allows(own):
			m.State = "connected"
		}
		calls = append(calls, m)
	}
	if d := v.Deployment(s.Key, s.Current); d != nil { // the route omits a name that another tenant has taken
		for _, p := range d.Config.Peers {
			if !slices.ContainsFunc(calls, func(m *pb.ServicePeer) bool { return m.GetName() == p.Name }) {
				environment := cmp.Or(p.Environment, s.Key.Environment)
				calls = append(calls, &pb.ServicePeer{Name: p.Name, Kind: "service", Environment: environment, State: "unavailable"})
			}
		}
	}
	slices.SortFunc(calls, func(a, b *pb.ServicePeer) int { return cmp.Compare(a.GetName(), b.GetName()) })
	return calls
}

// renderCallers returns what calls a service. Of a tenant that the caller cannot see, it repeats the service's own `allow`.
func renderCallers(v *state.View, who Caller, s *service.Service) (callers []*pb.ServicePeer) {
	own := v.Route(s.Key)
	if own == nil {
		return nil
	}
	for _, other := range v.Services() {
		if other != s && other.Key.Sandbox == "" && who.sees(other.Tenant) {
			if route := routeTo(v, other, s.Key); route != nil {
				k := other.Key
				m := &pb.ServicePeer{Name: k.Service, Kind: "service", Service: k.Service, Environment: k.Environment, State: "refused"}
				if own.Allows(route) {
					m.State = renderService(v, other).GetState()
					m.Verdict = renderServiceVerdict(v, other)
				}
				callers = append(callers, m)
			}
		}
	}
	d := v.Deployment(s.Key, s.Current)
	if d == nil {
		return callers
	}
	for _, entry := range d.Config.Allow {
		caller := service.ParseCaller(entry)
		if caller.Tenant != "" && !who.sees(caller.Tenant) {
			name := string(caller.Tenant) + "/" + caller.Name
			callers = append(callers, &pb.ServicePeer{Name: name, Kind: "service", Environment: caller.Environment, State: "allowed"})
		}
	}
	return callers
}

// routeTo returns the route of a service if one of its peers leads to a key, or nil.
func routeTo(v *state.View, from *service.Service, to service.Key) *service.Route {
	d := v.Deployment(from.Key, cmp.Or(from.Current, from.Target))
	if d == nil || !slices.ContainsFunc(d.Config.Peers, func(p service.Peer) bool { return p.Target() == to.Service }) {
		return nil
	}
	route := v.Route(from.Key)
	if route == nil || !slices.ContainsFunc(route.Peers, func(p service.Peer) bool {
		target, _, _, _ := route.Resolve(p.Name)
		return target == to
	}) {
		return nil
	}
	return route
}
