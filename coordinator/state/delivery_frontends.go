package state

import (
	"cmp"
	"slices"

	"github.com/slipway-ci/slipway/shared/service"
)

const maxFrontEnds = 10

// FrontEnd is a public service, with the URL at which it shows a change.
type FrontEnd struct{ Service, URL string }

// FrontEnds returns the public services from which requests reach a change's sandboxes, except
// for those that are behind another one. A service with a sandbox in the change is that sandbox.
func (g Graph) FrontEnds(c Change) (list []FrontEnd) {
	if len(c.Bases) == 0 {
		return nil
	}
	v := g.v
	var routes []*service.Route // those that reach a sandbox come first
	for _, s := range c.Sandboxes {
		r := v.Route(s.Key)
		if r != nil {
			routes = append(routes, r)
		}
	}
	reaching := len(routes)
	for _, s := range v.Services() {
		replaced := slices.ContainsFunc(c.Sandboxes, func(o *Sandbox) bool { return o.Key.Service == s.Key.Service })
		if s.Key.Sandbox == "" && !replaced && slices.Contains(c.Bases, s.Key.Environment) {
			routes = append(routes, v.Route(s.Key))
		}
	}
	callers := map[*service.Route][]*service.Route{}
	for i := 0; i < reaching; i++ {
		for j := range routes {
			if !callsInChange(routes[j], routes[i]) {
				continue
			}
			callers[routes[i]] = append(callers[routes[i]], routes[j])
			if j >= reaching {
				routes[reaching], routes[j] = routes[j], routes[reaching]
				reaching++
			}
		}
	}
	for _, r := range routes[:reaching] {
		// Of services that call each other, neither is behind the other.
		behind := slices.ContainsFunc(upstreamOf(callers, r), func(o *service.Route) bool {
			return len(o.Hosts) > 0 && !slices.Contains(upstreamOf(callers, o), r)
		})
		if len(r.Hosts) > 0 && !behind {
			list = append(list, FrontEnd{r.Key.Service, changeURL(v, r.Key, c.Token)})
		}
	}
	slices.SortFunc(list, func(a, b FrontEnd) int { return cmp.Compare(a.URL, b.URL) })
	return list[:min(len(list), maxFrontEnds)]
}

// callsInChange reports whether a change's requests can go from one service to another.
func callsInChange(from, to *service.Route) bool {
	return slices.ContainsFunc(from.Peers, func(p service.Peer) bool {
		if p.Target() != to.Key.Service {
			return false
		}
		base, _, ok := from.Follows(p.Name)
		if to.Key.Sandbox != "" {
			return ok && to.AllowsInChange(from)
		}
		return ok && base == to.Key.Environment && to.Allows(from)
	})
}

// upstreamOf returns a service and all that call it, directly or not.
func upstreamOf(callers map[*service.Route][]*service.Route, r *service.Route) []*service.Route {
	list := []*service.Route{r}
	for i := 0; i < len(list); i++ {
		for _, caller := range callers[list[i]] {
			if !slices.Contains(list, caller) {
				list = append(list, caller)
			}
		}
	}
	return list
}

func changeURL(v *View, k service.Key, token string) string {
	env := v.Environment(k.Environment)
	name := env.ChangeHostName(k.Service, token)
	if env.ExternalTLS {
		return "https://" + name
	}
	return publicAddress(v, env, env.Certificate != nil, name, "")
}
