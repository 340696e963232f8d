package proxy

import (
	"net/http"
	"net/http/httputil"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/service"
)

const baggageHeader = "Baggage"

// change is a pull request with those that it depends on. Its methods accept nil, which stands for an ordinary request.
type change struct {
	token     string
	bases     []string
	sandboxes map[string]*route // by service
}

func (rs *routes) addChanges(r *route) {
	for _, m := range r.Changes {
		c := rs.changes[m.Token]
		if c == nil {
			c = &change{token: m.Token, bases: m.Bases, sandboxes: map[string]*route{}}
			rs.changes[m.Token] = c
		}
		c.sandboxes[r.Key.Service] = r
		if m.Own {
			r.change = c
		}
	}
}

// changeOf returns the change whose token a request carries, or nil. It does not allocate.
func (rs *routes) changeOf(h http.Header) *change {
	if len(rs.changes) == 0 {
		return nil
	}
	for _, line := range h[baggageHeader] {
		for member := range strings.SplitSeq(line, ",") {
			token, ok := tokenOf(member)
			if ok {
				return rs.changes[token]
			}
		}
	}
	return nil
}

// tokenOf returns the value of a baggage member, if it has Slipway's key.
func tokenOf(member string) (string, bool) {
	key, value, _ := strings.Cut(member, "=")
	value, _, _ = strings.Cut(value, ";") // properties
	return strings.TrimSpace(value), strings.TrimSpace(key) == service.ChangeBaggageKey
}

// marking returns a rewrite that also marks the request.
func (c *change) marking(rewrite func(*httputil.ProxyRequest)) func(*httputil.ProxyRequest) {
	if c == nil {
		return rewrite
	}
	return func(r *httputil.ProxyRequest) {
		rewrite(r)
		markBaggage(r.Out.Header, c.token)
	}
}

// markBaggage puts a token into a request's baggage. The entry comes first and the header has one line,
// because libraries drop the last entries of a long list, and some read only the first line.
func markBaggage(h http.Header, token string) {
	members := appendForeignBaggage([]string{service.ChangeBaggageKey + "=" + token}, h)
	h.Set(baggageHeader, strings.Join(members, ","))
}

// unmarkBaggage removes a change's token from a request that leaves the cluster, because the token gives
// access to the change's sandboxes. A request without one keeps its header, which a signature may cover.
func unmarkBaggage(h http.Header) {
	marked := slices.ContainsFunc(h[baggageHeader], func(line string) bool { return strings.Contains(line, service.ChangeBaggageKey) })
	if !marked {
		return
	}
	members := appendForeignBaggage(nil, h)
	h.Del(baggageHeader)
	if len(members) > 0 {
		h.Set(baggageHeader, strings.Join(members, ","))
	}
}

// appendForeignBaggage appends the members of a request's baggage that do not have Slipway's key.
func appendForeignBaggage(members []string, h http.Header) []string {
	for _, line := range h[baggageHeader] {
		for member := range strings.SplitSeq(line, ",") {
			member = strings.TrimSpace(member)
			_, ours := tokenOf(member)
			if member != "" && !ours {
				members = append(members, member)
			}
		}
	}
	return members
}

// standIn returns the sandbox that replaces a caller's peer, or nil. A change has no production
// environment among its bases, so the calls of a production service never move.
func (c *change) standIn(caller *route, name string) *route {
	if c == nil {
		return nil
	}
	base, target, ok := caller.Follows(name)
	if !ok || !slices.Contains(c.bases, base) {
		return nil
	}
	return c.sandboxes[target]
}

// authorizeStandIn checks a call to a change's sandbox. A refusal does not fall back
// to the stable copy, because the change would then seem to work without having run.
func authorizeStandIn(target, caller *route) error {
	switch {
	case target.AllowsInChange(caller.Route):
		return nil
	case !target.Replaces(caller.Route): // this host's table may be behind
		return failf(undelivered, "%s is in no change that %s can reach", target.Key, caller.Key)
	}
	return failf(denied, "%s does not allow calls from %s: add %s to its allow list", target.Key, caller.Key, caller.Key.Service)
}

// changeHost returns the site of SERVICE--TOKEN.DOMAIN, or nil. It leads to the service's
// sandbox if the change has one, and otherwise to its copy in one of the change's bases.
func (rs *routes) changeHost(name string) virtualHost {
	serviceName, token, domain, ok := service.SplitChangeHostName(name)
	c := rs.changes[token]
	if !ok || c == nil {
		return nil
	}
	ordinary := rs.byHost[serviceName+"."+domain]
	if ordinary != nil {
		key := ordinary[0].route.Key
		if key.Service != serviceName || !slices.Contains(c.bases, key.Environment) {
			return nil
		}
	}
	sandbox := c.sandboxes[serviceName]
	if sandbox != nil {
		if ordinary == nil && !slices.Contains(sandbox.Hosts, serviceName+"--"+sandbox.Key.Sandbox+"."+domain) {
			return nil
		}
		ordinary = nil // the link to the stable copy keeps working after the service has got a sandbox
		if len(sandbox.Hosts) > 0 {
			ordinary = rs.byHost[sandbox.Hosts[0]]
		}
	}
	if ordinary == nil {
		return nil
	}
	// The tenant's own certificate is for other names, so the site has that of its environment.
	return virtualHost{{Site: service.Site{Host: name}, route: ordinary[0].route, change: c}}
}
