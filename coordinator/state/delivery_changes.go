package state

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base32"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// Change is a pull request with those that it depends on, as the proxies route it. It is derived, not stored.
type Change struct {
	Token string
	// Sandboxes has one sandbox for each service: that of the nearest pull request.
	Sandboxes []*Sandbox
	// Bases are the environments whose services call those sandboxes for the change's requests.
	// Without any, the change has no requests.
	Bases []string
}

// Change returns the change of a pull request. It is empty for one that is closed or comes from a fork,
// whose author must not learn a token. With a cycle, it has only the pull request itself.
func (g Graph) Change(id PullID) (c Change) {
	h := g.Head(id)
	if !h.Open() || h.Pull.Fork {
		return c
	}
	pulls := g.Closure(id)
	if g.Cycle(id, g.On(id)) != "" {
		pulls = pulls[:1]
	}
	for _, s := range g.sandboxes(pulls) {
		shadowed := slices.ContainsFunc(c.Sandboxes, func(o *Sandbox) bool { return o.Key.Service == s.Key.Service })
		if !s.Live() || shadowed || !g.nonProduction(s.Key.Environment) {
			continue
		}
		c.Sandboxes = append(c.Sandboxes, s)
		base := g.baseOf(s.Key)
		if g.nonProduction(base) && !slices.Contains(c.Bases, base) {
			c.Bases = append(c.Bases, base)
		}
	}
	c.Token = g.token(id)
	return c
}

func (g Graph) nonProduction(environment string) bool {
	e := g.v.Environment(environment)
	return e != nil && e.Tier != service.TierProduction
}

// sandboxes returns the rows of pull requests, also those that are not live.
func (g Graph) sandboxes(pulls []PullID) (list []*Sandbox) {
	for _, id := range pulls {
		for _, link := range g.Links(id) {
			s := g.v.Sandbox(link.ID, id.Number)
			if s != nil {
				list = append(list, s)
			}
		}
	}
	return list
}

// baseOf returns the environment of a sandbox's stable peers if it prefers the sandboxes of its change, and otherwise "".
func (g Graph) baseOf(k service.Key) string {
	s := g.v.Service(k)
	if s == nil {
		return ""
	}
	d := g.v.Deployment(k, cmp.Or(s.Target, s.Current, s.Last))
	if d == nil || !d.Config.PeersInChange {
		return ""
	}
	return d.Config.PeersFrom
}

// token is derived from the cluster's secret, so it needs no record and outlives every sandbox of the change.
func (g Graph) token(id PullID) string {
	mac := hmac.New(sha256.New, g.v.Cluster().Seed)
	mac.Write([]byte(join("change", id.key())))
	return strings.ToLower(base32.StdEncoding.EncodeToString(mac.Sum(nil))[:service.ChangeTokenSize])
}

// pullAt returns the pull request that owns a sandbox.
func (g Graph) pullAt(k service.Key) (PullID, bool) {
	if k.Sandbox == "" {
		return PullID{}, false
	}
	s := g.v.SandboxAt(k)
	if s == nil || g.v.Repo(s.Repo) == nil {
		return PullID{}, false
	}
	return PullOf(g.v.Repo(s.Repo), s.PullRequest), true
}

// addChanges lists the changes of a sandbox in its route.
func (g Graph) addChanges(r *service.Route) {
	own, ok := g.pullAt(r.Key)
	if !ok {
		return
	}
	for _, id := range g.dependentsOn(own) {
		c := g.Change(id)
		member := slices.ContainsFunc(c.Sandboxes, func(s *Sandbox) bool { return s.Key == r.Key })
		if member && len(c.Bases) > 0 {
			r.Changes = append(r.Changes, service.Membership{Token: c.Token, Bases: c.Bases, Own: id == own && g.baseOf(r.Key) != ""})
		}
	}
	// A change's callers have not passed the gates of the sandbox's environment.
	r.ListedCallersOnly = len(r.Changes) > 0 && g.v.GuardOf(r.Tenant, r.Key).coversCallers()
}

// touchChanges marks the routes of all changes that have a pull request as changed.
func (x *tx) touchChanges(id PullID) {
	g := GraphOf(x.view())
	for _, dependent := range g.dependentsOn(id) {
		x.touchSandboxes(g.sandboxes(g.Closure(dependent)))
	}
}

func (x *tx) touchSandboxes(list []*Sandbox) {
	for _, s := range list {
		if s.Live() {
			x.changes.touchService(s.Key)
		}
	}
}

// refreshChanges is touchChanges that also updates the comments that describe those changes.
func (x *tx) refreshChanges(id PullID) {
	x.touchChanges(id)
	g := GraphOf(x.view())
	for _, dependent := range g.dependentsOn(id) {
		alone := g.DependentPull(dependent) == nil && len(g.sandboxes([]PullID{dependent})) < 2
		if g.v.Level() < changesLevel || alone {
			continue
		}
		for _, link := range g.Links(dependent) {
			h := g.v.Head(link.ID, ci.PullRef(dependent.Number))
			if h.Open() && h.Pull.Commented {
				x.putReport(Report{Repo: link.ID, PullRequest: dependent.Number})
			}
		}
	}
}

// sandboxDeployed follows a change of a service's deployments, which decide whether its sandbox joins changes.
func (x *tx) sandboxDeployed(old, now *service.Service) {
	if old != nil && old.Target == now.Target && old.Current == now.Current {
		return
	}
	id, ok := GraphOf(x.view()).pullAt(now.Key)
	if ok {
		x.touchChanges(id)
	}
}

// admitChange refuses a sandbox that prefers those of its change while a proxy would send it to the stable copies instead.
func (v *View) admitChange(d *service.Deployment) error {
	if !d.Config.PeersInChange {
		return nil
	}
	for _, name := range []string{d.Key.Environment, d.Config.PeersFrom} {
		old := hostsWithout(v, v.Environment(name), capChanges)
		if len(old) > 0 {
			return ci.FieldErrorf(ci.Unsupported, "peers_from", "agent %s is too old to route calls between sandboxes; upgrade it first", old[0])
		}
	}
	return nil
}
