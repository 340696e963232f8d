package state

import (
	"cmp"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"
)

func init() { addOp[ReleaseOwned](originLevel) }

const (
	// originLevel is the log level from which ownership is stored, and badges need evidence.
	originLevel = 5
	// maxOwned is the maximum number of things that a service owns in one environment.
	maxOwned = 2000

	ownedSecret = "secret"
	ownedVolume = "volume"
	ownedHost   = "host"
)

// Owned is an environment secret, a volume or a host name that stays behind a service's gates.
type Owned struct{ Kind, Name string }

// String returns a text such as "secret db-url".
func (o Owned) String() string { return o.Kind + " " + o.Name }

// holding is what a guarded service owns in an environment. Only an admin removes something from it.
type holding struct {
	Key    service.Key
	Tenant ci.TenantID
	Owned  []Owned
	// Approvals are the rules of its service files. They hold while the service is not deployed.
	Approvals []*policy.Approvals `json:",omitempty"`
	// Deployed is set once a deployment has started.
	Deployed bool `json:",omitempty"`
	// Released lists the secrets that an admin has released although the last service file names them.
	Released []string `json:",omitempty"`
}

var holdingTable = register(tableSpec[string, *holding]{
	name: "holding", field: func(t *tables) **table[string, *holding] { return &t.holdings },
	less: cmp.Less[string], key: func(h *holding) string { return h.Key.String() },
})

// holding returns a copy of a key's row, which is empty if there is none.
func (v *View) holding(k service.Key) holding {
	h, ok := v.t.holdings.get(k.String())
	if !ok {
		return holding{Key: k}
	}
	return *h
}

func (h holding) names(kind string) (names []string) {
	for _, o := range h.Owned {
		if o.Kind == kind {
			names = append(names, o.Name)
		}
	}
	return names
}

func ownedAs(kind string, names []string) (list []Owned) {
	for _, name := range names {
		list = append(list, Owned{kind, name})
	}
	return list
}

// askedBy returns what a configuration asks for.
func askedBy(c *service.Config) []Owned {
	list := slices.Concat(ownedAs(ownedSecret, c.SecretNames()), ownedAs(ownedHost, c.AllHosts()))
	for _, volume := range c.Volumes {
		list = append(list, Owned{ownedVolume, volume.Name})
	}
	for _, db := range c.Databases {
		list = append(list, Owned{ownedVolume, db.Name + "/" + service.DatabaseVolume})
	}
	return list
}

// inUse returns what a service runs with, and the secrets that its protected branch asks for.
func (v *View) inUse(k service.Key) (list []Owned) {
	s := v.Service(k)
	if s != nil && !s.Removing {
		for _, d := range v.activeDeployments(s) {
			list = append(list, askedBy(&d.Config)...)
		}
		list = append(list, ownedAs(ownedSecret, v.secretsOfRules(k))...)
	}
	return list
}

// secretsOfRules returns the secrets that the service file of the protected branch names, less those that
// an admin has released since the service was removed.
func (v *View) secretsOfRules(k service.Key) []string {
	p := v.Pipeline(k.Service)
	if p.Rules == nil {
		return nil
	}
	settings := p.Rules.File.For(k.Environment)
	released := v.holding(k).Released
	return slices.DeleteFunc(settings.Config.SecretNames(), func(name string) bool { return slices.Contains(released, name) })
}

// owned returns the stored row of a key with what the service asks for now, if it is guarded. files add to its guard.
func (v *View) owned(k service.Key, more []Owned, files ...*service.File) holding {
	h := v.holding(k)
	h.Tenant = v.ServiceOwner(k.Service)
	guard := v.GuardOf(h.Tenant, k, files...)
	h.Approvals = guard.Approvals
	if !guard.Any() || k.Sandbox != "" || k.Resource() != "" {
		return h
	}
	h.Deployed = h.Deployed || v.Service(k) != nil
	h.Owned = slices.Clone(h.Owned)
	for _, o := range slices.Concat(v.inUse(k), ownedAs(ownedSecret, v.usedSecrets(k)), more) {
		if !slices.Contains(h.Owned, o) && v.canOwn(h, o) {
			h.Owned = append(h.Owned, o)
		}
	}
	return h
}

// canOwn leaves out tenant-wide secrets, which have no gates, and the host names that the service does not get.
func (v *View) canOwn(h holding, o Owned) bool {
	switch o.Kind {
	case ownedSecret:
		return v.Secret(ci.SecretID{Tenant: h.Tenant, Kind: ci.EnvironmentSecret(h.Key.Environment), Name: o.Name}) != nil
	case ownedHost:
		return v.checkClaim(h.Key, h.Tenant, o.Name) == nil
	}
	return true
}

// own stores what a key owns. Call it before anything that could make the service forget what it has asked for.
func (x *tx) own(k service.Key, more []Owned, files ...*service.File) {
	if x.t.level.Level < originLevel {
		return
	}
	x.putHolding(x.view().owned(k, more, files...))
}

func (x *tx) putHolding(h holding) {
	if len(h.Owned) == 0 {
		h.Approvals = nil
		h.Deployed = false
	}
	if len(h.Owned)+len(h.Released) == 0 {
		x.t.holdings.delete(h.Key.String())
		return
	}
	x.t.holdings.put(h.Key.String(), &h)
}

// ownRequested gives a guarded service the secrets and host names that a waiting promotion asks for. One member
// can make such a request, so it takes no secret that another service uses: that would put its gates on the other.
func (x *tx) ownRequested(k service.Key, r *service.Release) {
	v := x.view()
	settings := r.File.For(k.Environment)
	asked := slices.DeleteFunc(askedBy(&settings.Config), func(o Owned) bool {
		if o.Kind != ownedSecret {
			return o.Kind == ownedVolume // it does not exist yet
		}
		return slices.ContainsFunc(v.ServiceNames(r.Tenant), func(name string) bool {
			return slices.Contains(v.usedSecrets(service.Key{Environment: k.Environment, Service: name}), o.Name)
		})
	})
	if len(v.holding(k).Owned) > 0 { // its rules are settled
		x.own(k, asked)
		return
	}
	x.own(k, asked, &r.File)
}

// forgetHoldings deletes the rows of an environment or a service name that no longer exists.
func (x *tx) forgetHoldings(gone func(service.Key) bool) {
	for _, h := range rowsOf(x.t.holdings) {
		if gone(h.Key) {
			x.t.holdings.delete(h.Key.String())
		}
	}
}

// ownsSomething reports whether a service that has been deployed still owns something.
func (v *View) ownsSomething(name string) bool {
	return slices.ContainsFunc(v.Environments(), func(e *service.Environment) bool {
		return v.holding(service.Key{Environment: e.Name, Service: name}).Deployed
	})
}

// admitOwned refuses a deployment that would take its service beyond maxOwned.
func (v *View) admitOwned(d *service.Deployment) error {
	h := v.holding(d.Key)
	if len(h.Owned) < maxOwned || len(v.owned(d.Key, askedBy(&d.Config)).Owned) == len(h.Owned) {
		return nil
	}
	return ci.Errorf(ci.Invalid, "%s owns %d secrets, volumes and host names, which is the limit; see `slipway ownership release`",
		d.Key, len(h.Owned))
}

// OwnedBy returns what a guarded service owns in an environment, and which of that it uses.
func OwnedBy(v *View, k service.Key) (owned, inUse []Owned) { return v.owned(k, nil).Owned, v.inUse(k) }

// ReleaseOwned ends a service's ownership of what it no longer uses. The caller has checked that the actor is an admin.
type ReleaseOwned struct {
	Key   service.Key
	Owned []Owned
}

// Name returns "ownership.release".
func (*ReleaseOwned) Name() string { return "ownership.release" }

func (o *ReleaseOwned) apply(x *tx) error {
	v := x.view()
	h := v.owned(o.Key, nil)
	if h.Tenant == "" {
		return ci.FieldErrorf(ci.NotFound, "service", "there is no service %q", ci.Cut(o.Key.Service, maxID))
	}
	var released []string
	for _, item := range o.Owned {
		if slices.Contains(v.inUse(o.Key), item) {
			return ci.Errorf(ci.Conflict, "%s still uses %s; remove it from the service file and deploy that, or remove the service", o.Key, item)
		}
		released = append(released, item.String())
		if item.Kind == ownedSecret && slices.Contains(v.secretsOfRules(o.Key), item.Name) {
			h.Released = append(slices.Clip(h.Released), item.Name)
		}
	}
	isReleased := func(item Owned) bool { return slices.Contains(o.Owned, item) }
	h.Owned = slices.DeleteFunc(slices.Clone(h.Owned), isReleased)
	x.putHolding(h)
	x.editStage(o.Key, func(s *promotion.Stage) {
		s.WorkflowSecrets = slices.DeleteFunc(slices.Clone(s.WorkflowSecrets), func(name string) bool { return isReleased(Owned{ownedSecret, name}) })
	})
	x.wakePromotions(h.Tenant)
	x.record(ci.AuditEntry{Tenant: h.Tenant, Before: o.Key.String() + ": " + strings.Join(released, ", ")}, true)
	return nil
}

// wakePromotions has the leader evaluate the gates of all of a tenant's services again.
func (x *tx) wakePromotions(tenant ci.TenantID) {
	v := x.view()
	for _, name := range v.ServiceNames(tenant) {
		for _, e := range v.Environments() {
			x.changes.touchService(service.Key{Environment: e.Name, Service: name})
		}
	}
}
