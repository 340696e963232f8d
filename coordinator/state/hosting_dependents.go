package state

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// Effect is what a removal does to a dependent.
type Effect string

// The effects, from the most to the least urgent.
const (
	EffectBlocks   Effect = "blocks"   // the dependent prevents the removal
	EffectBreaks   Effect = "breaks"   // it stays, and stops working
	EffectEnds     Effect = "ends"     // it is removed too
	EffectProceeds Effect = "proceeds" // it has waited, and starts
	EffectWaits    Effect = "waits"    // a gate closes on it
	EffectChanges  Effect = "changes"  // it is affected in another way
	EffectStays    Effect = "stays"
)

// Dependent is something that the removal of a service, user or tenant affects.
type Dependent struct {
	Effect Effect
	Kind   string
	Name   string
	Detail string
}

type dependents []Dependent

func (l *dependents) add(effect Effect, kind, name, format string, args ...any) {
	*l = append(*l, Dependent{effect, kind, name, fmt.Sprintf(format, args...)})
}

func (l *dependents) sorted() []Dependent {
	SortDependents(*l)
	return *l
}

// SortDependents orders a list from the most to the least urgent effect.
func SortDependents(list []Dependent) {
	order := []Effect{EffectBlocks, EffectBreaks, EffectEnds, EffectProceeds, EffectWaits, EffectChanges, EffectStays}
	slices.SortStableFunc(list, func(a, b Dependent) int {
		return cmp.Compare(slices.Index(order, a.Effect), slices.Index(order, b.Effect))
	})
}

// callersOf returns the other services that reach a service, in one environment or in all.
// A caller of another tenant is listed only if the service allows it, and so knows its name.
func (v *View) callersOf(name, environment string) (list dependents) {
	for _, s := range v.Services() {
		caller := v.Route(s.Key)
		if caller == nil || s.Removing || s.Key.Service == name {
			continue
		}
		for _, peer := range caller.Peers {
			key, _, _, _ := caller.Resolve(peer.Name)
			if key.Service != name || cmp.Or(environment, key.Environment) != key.Environment {
				continue
			}
			callee := v.Route(key)
			if callee != nil && callee.Allows(caller) && !v.Service(key).Removing {
				list.add(EffectBreaks, "caller", s.Key.String(), "its calls to %s will fail", key)
				break
			}
		}
	}
	return list
}

// ServiceDependents returns what the retirement of a service affects, or its removal from one environment.
func ServiceDependents(v *View, name, environment string) []Dependent {
	tenant, list := v.ServiceOwner(name), v.callersOf(name, environment)
	affected := func(k service.Key) bool {
		return k.Owner().Service == name && (environment == "" || (k.Environment == environment && k.Sandbox == ""))
	}
	for _, s := range v.ServicesOf(tenant) {
		if affected(s.Key) && !s.Removing {
			list.addDeployment(v, s)
		}
	}
	for _, p := range v.ServicePromotions(name) {
		if affected(p.Key) && !p.State.Final() {
			list.add(EffectEnds, "promotion", p.ID, "%s to %s is canceled", p.ReleaseName(), p.Key.Environment)
		}
	}
	list.addData(v, tenant, EffectStays, func(k service.Key) bool { return affected(k) && k.Sandbox == "" })
	for _, e := range v.Environments() {
		key := service.Key{Environment: e.Name, Service: name}
		owned, _ := OwnedBy(v, key)
		if affected(key) && len(owned) > 0 {
			list.add(EffectStays, "ownership", key.String(), "its secrets, volumes and host names stay behind its gates until `slipway ownership release %s`", key)
		}
	}
	list.addSource(v, name, environment)
	return list.sorted()
}

func (l *dependents) addDeployment(v *View, s *service.Service) {
	current := v.Deployment(s.Key, s.Current)
	switch {
	case current != nil && current.Config.Workflow != "":
		l.add(EffectStays, "deployment", s.Key.String(), "Slipway forgets it, and does not undo what workflow %s has deployed", current.Config.Workflow)
	case s.Key.Sandbox != "":
		l.add(EffectEnds, "sandbox", s.Key.String(), "its instances stop, and its volumes are deleted")
	case s.Key.Resource() != "":
		l.add(EffectEnds, "database", s.Key.String(), "it stops, and its volume stays")
	default:
		l.add(EffectEnds, "deployment", s.Key.String(), "its instances and jobs stop, and its history there is deleted")
	}
}

// addSource adds the link that builds a service.
func (l *dependents) addSource(v *View, name, environment string) {
	source := v.SourceOf(name)
	if source == nil || handedOver(v, name) { // the link then builds the new name, and must stay
		return
	}
	for _, repo := range v.ReposOf(v.ServiceOwner(name)) {
		switch {
		case !source.Matches(repo):
		case environment != "":
			l.add(EffectStays, "repository", repo.String(),
				"its pipeline can deploy the service again after the next push; `slipway service retire %s` prevents that", name)
		default:
			l.add(EffectStays, "repository", repo.String(), "its workflows still run, but release nothing; delete the service file, or run `slipway repo unlink`")
		}
	}
}

// addData adds the volumes, backups and cloud resources of a tenant's services. Only a user deletes these.
func (l *dependents) addData(v *View, tenant ci.TenantID, effect Effect, of func(service.Key) bool) {
	for _, volume := range v.Volumes() {
		if volume.Tenant != tenant || !of(volume.Key) {
			continue
		}
		path := volume.Key.String() + "/" + volume.Name
		if volume.Deleting {
			l.add(effect, "volume", path, "its host has yet to delete it")
		} else {
			l.add(effect, "volume", path, "it keeps its data until `slipway volume rm`")
		}
	}
	var backedUp []service.VolumeRef
	for _, t := range DataOf(v).TenantTransfers(tenant) {
		if t.Good() && of(t.Volume.Key) && !slices.Contains(backedUp, t.Volume) {
			backedUp = append(backedUp, t.Volume)
			l.add(effect, "backups", t.Volume.Key.String()+"/"+t.Volume.Name, "`slipway volume backups` lists them, and `slipway volume rm-backup` deletes one")
		}
	}
	for _, stack := range StacksOf(v).All() {
		k := stack.Key
		if k.Tenant == tenant && of(service.Key{Environment: k.Environment, Service: k.Service}) {
			l.add(effect, "resource", k.String(), "it exists in AWS until `slipway resource rm`")
		}
	}
}

// NamedTokens returns the API tokens that another actor created in a user's name. It leaves out the cluster's initial
// token, which may be the only access of its administrators.
func NamedTokens(v *View, user string) []*ci.Token {
	return slices.DeleteFunc(v.Tokens(), func(t *ci.Token) bool { return t.User != user || t.Owner == user || !t.CreatedBy.Person() })
}

// UserDependents returns what the removal of a user affects. revokeNamed says whether NamedTokens end too.
func UserDependents(v *View, user string, revokeNamed bool, now time.Time) []Dependent {
	var list dependents
	rights, _ := v.Rights(user, now)
	for _, tenant := range append([]*ci.Tenant{{}}, v.Tenants()...) {
		isAdmin := rights.Tenants[tenant.ID] == ci.RoleAdmin || (tenant.ID == "" && rights.All == ci.RoleAdmin)
		switch {
		case !isAdmin || v.hasOtherAdmin(tenant.ID, user, now):
		case tenant.ID == "":
			list.add(EffectBreaks, "cluster", "administrators", "no other user is an admin in all tenants; only an API token can administer the cluster")
		default:
			list.add(EffectBreaks, "tenant", string(tenant.ID), "it has no other admin; appoint one with `slipway member add`")
		}
		for _, i := range InvitationsOf(v).In(tenant.ID, now) {
			if i.Owner == user {
				list.add(EffectEnds, "invitation", string(i.ID), "to tenant %s as %s", i.Tenant, i.Role)
			}
		}
	}
	for _, guest := range v.Users() {
		if guest.Guest != nil && guest.Removed == nil && slices.Contains(guest.Guest.Sponsors, user) {
			list.add(EffectBreaks, "guest", guest.Name, "the user invited this guest, whose access ends unless `slipway user confirm` comes first")
		}
	}
	for _, p := range v.OpenPromotions() {
		for _, a := range p.Approvals {
			if a.User == user && p.StartedAt.IsZero() {
				list.add(EffectBreaks, "approval", p.ID, "the user's approval of %s for %s no longer counts", p.ReleaseName(), p.Key)
			}
		}
	}
	for _, b := range v.t.bindingsOf(&ci.RoleBinding{User: user}) {
		list.add(EffectEnds, "role", string(b.Role), "in %s", scopeText(b.Tenant))
	}
	list.addCredentials(v, user, revokeNamed)
	return list.sorted()
}

func scopeText(tenant ci.TenantID) string {
	if tenant == "" {
		return "all tenants"
	}
	return "tenant " + string(tenant)
}

// hasOtherAdmin reports whether another user has the role admin in exactly that tenant, or in all for "".
func (v *View) hasOtherAdmin(tenant ci.TenantID, user string, now time.Time) bool {
	return slices.ContainsFunc(v.Users(), func(u *ci.User) bool {
		if u.Name == user || (u.Guest != nil && slices.Contains(u.Guest.Sponsors, user)) {
			return false
		}
		rights, _ := v.Rights(u.Name, now)
		if tenant == "" {
			return rights.All == ci.RoleAdmin
		}
		return rights.Tenants[tenant] == ci.RoleAdmin
	})
}

func (l *dependents) addCredentials(v *View, user string, revokeNamed bool) {
	named := NamedTokens(v, user)
	for _, t := range v.Tokens() {
		what := fmt.Sprintf("%s as %s in %s", t.User, t.Role, scopeText(t.Tenant))
		switch {
		case t.Expired(v.Stamp().Cluster):
		case t.Owner == user:
			l.add(EffectEnds, "token", string(t.ID), "%s, created by the user; replace it where it is in use", what)
		case revokeNamed && slices.Contains(named, t):
			l.add(EffectEnds, "token", string(t.ID), "%s, created by %s in the user's name", what, t.CreatedBy.Name)
		case t.User == user:
			l.add(EffectStays, "token", string(t.ID), "%s, in the user's name; it works until `slipway token revoke %s`", what, t.ID)
		case t.CreatedBy == ci.Actor{Kind: ci.ActorToken, Name: user}:
			l.add(EffectStays, "token", string(t.ID), "%s, created with a token in the user's name; it works until `slipway token revoke %s`", what, t.ID)
		}
	}
	for _, t := range v.JoinTokens() {
		if t.Owner == user {
			l.add(EffectEnds, "join token", string(t.ID), "agents that have joined with it stay")
		}
	}
	if n := len(v.t.sessionsOf(user, "")); n > 0 {
		l.add(EffectEnds, "sessions", user, "browser sessions, sign-in links and personal tokens: %d", n)
	}
}

// tenantBlockers returns what a user must remove before a tenant can be deleted.
func (v *View) tenantBlockers(tenant ci.TenantID) (list dependents) {
	for _, s := range v.ServicesOf(tenant) {
		if s.Removing {
			list.add(EffectBlocks, "service", s.Key.String(), "wait until it has stopped")
		} else {
			list.add(EffectBlocks, "service", s.Key.String(), "run `slipway service retire %s`", s.Key.Owner().Service)
		}
	}
	for _, p := range v.OpenPromotions() {
		if p.Tenant == tenant {
			list.add(EffectBlocks, "promotion", p.ID, "run `slipway promotion cancel %s`", p.ID)
		}
	}
	v.ActiveRuns(func(r *ci.Run) bool {
		if r.Tenant == tenant {
			list.add(EffectBlocks, "run", string(r.ID), "wait for it, or cancel it")
		}
		return true
	})
	list.addData(v, tenant, EffectBlocks, func(service.Key) bool { return true })
	pools := v.poolsOf(tenant)
	for _, n := range v.Nodes() {
		if n.Removed == nil && slices.Contains(pools, n.Pool) {
			list.add(EffectBlocks, "agent", cmp.Or(n.Name, n.ID), "it is in the tenant's pool %s; run `slipway agent remove %s`", n.Pool, n.ID)
		}
	}
	for _, pool := range pools {
		for _, g := range ScalingOf(v).GroupsOf(pool) {
			list.add(EffectBlocks, "pool", pool, "it scales; run `slipway pool unscale %s --group %s`", pool, g.Name)
		}
		for _, e := range v.EnvironmentsOf(pool) {
			list.add(EffectBlocks, "environment", e.Name, "it uses the tenant's pool %s", pool)
		}
	}
	return list
}

// TenantDependents returns what the deletion of a tenant affects, and what prevents it.
func TenantDependents(v *View, tenant ci.TenantID, now time.Time) []Dependent {
	if tenant == ci.DefaultTenant {
		return []Dependent{{EffectBlocks, "tenant", string(tenant), "requests that name no tenant use it, so it cannot be deleted"}}
	}
	list := v.tenantBlockers(tenant)
	for _, r := range v.Repos() {
		if r.Tenant == tenant {
			list.add(EffectEnds, "repository", r.String(), "it is unlinked")
		} else if slices.Contains(r.Upstreams, tenant) {
			list.add(EffectBreaks, "repository", r.String(), "tenant %s has workflows that this tenant's runs may start", r.Tenant)
		}
	}
	for _, l := range ServedLabels(v) {
		if l.Tenant == tenant {
			list.add(EffectEnds, "label", l.Key.Label+" of "+string(l.Key.Scope), "the fleet starts no more runners for its jobs")
		}
	}
	for _, name := range v.ServiceNames(tenant) {
		list.add(EffectEnds, "releases", name, "they are deleted, and other tenants can use the service's name")
	}
	list.addTenantAccess(v, tenant, now)
	list.addTenantSettings(v, tenant)
	for _, b := range rowsOf(v.t.buckets) {
		if b.Tenant == tenant {
			list.add(EffectStays, "bucket", b.Name, "it keeps its objects until you delete it in the object store")
		}
	}
	list.add(EffectStays, "history", string(tenant), "its audit entries stay, and so do its logs, artifacts, caches and images in the cluster's bucket")
	return list.sorted()
}

func (l *dependents) addTenantAccess(v *View, tenant ci.TenantID, now time.Time) {
	for _, b := range v.RoleBindings(tenant) {
		l.add(EffectEnds, "member", b.Member(), "as %s", b.Role)
	}
	for _, t := range v.Tokens() {
		if t.Tenant == tenant {
			l.add(EffectEnds, "token", string(t.ID), "%s as %s", t.User, t.Role)
		}
	}
	for _, i := range InvitationsOf(v).In(tenant, now) {
		l.add(EffectEnds, "invitation", string(i.ID), "as %s", i.Role)
	}
	for _, pool := range v.poolsOf(tenant) {
		l.add(EffectEnds, "pool", pool, "it is deleted with its join tokens")
	}
}

func (l *dependents) addTenantSettings(v *View, tenant ci.TenantID) {
	for _, s := range rowsOf(v.t.secretVersions) {
		if s.ID.Tenant == tenant && s.Retired == 0 {
			l.add(EffectEnds, "secret", s.ID.Name, "%s is deleted", s.ID)
		}
	}
	for _, variable := range VariablesOf(v).List(tenant) {
		l.add(EffectEnds, "variable", variable.Name, "it is deleted")
	}
	for _, r := range v.OwnPolicies(tenant) {
		l.add(EffectEnds, "policy", r.Policy.Name, "it is deleted")
	}
	for _, d := range v.ReservedDomains() {
		if d.Tenant == tenant {
			l.add(EffectEnds, "domain", d.Domain, "other tenants can use it; remove its DNS records")
		}
	}
	for _, c := range HTTPSOf(v).Certificates(tenant) {
		l.add(EffectEnds, "certificate", c.ID.Name, "it is deleted with its key")
	}
}
