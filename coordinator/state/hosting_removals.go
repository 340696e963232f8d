package state

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func init() {
	addOp[RetireService](5)
	addOp[ReinstateService](5)
}

// maxRetired is the maximum number of retired services of one tenant.
const maxRetired = 1000

// Tombstone keeps a retired service or a deleted tenant from returning.
type Tombstone struct {
	Tenant  ci.TenantID
	Service string `json:",omitempty"` // empty for the tenant itself
	Removal ci.Removal
}

func (t *Tombstone) key() string { return join(string(t.Tenant), t.Service) }

var tombstoneTable = register(tableSpec[string, *Tombstone]{
	name: "tombstone", field: func(t *tables) **table[string, *Tombstone] { return &t.tombstones },
	less: cmp.Less[string], key: (*Tombstone).key, watched: true,
})

func (v *View) tombstone(tenant ci.TenantID, name string) *Tombstone {
	t, _ := v.t.tombstones.get(join(string(tenant), name))
	return t
}

func (x *tx) putTombstone(tenant ci.TenantID, name, note string) {
	t := &Tombstone{Tenant: tenant, Service: name, Removal: ci.Removal{By: x.actor, Note: note, At: x.stamp.Wall}}
	x.t.tombstones.put(t.key(), t)
}

// keepTombstones runs during a restore, with t holding the snapshot. Services stay retired, as
// the hosting tables stay current. A tenant that the snapshot has returns; keepRevocations leaves it no access.
func (t *tables) keepTombstones(now *tables, sameCluster bool) {
	if !sameCluster {
		return
	}
	replaceRows(t.tombstones, now.tombstones)
	for _, tenant := range rowsOf(t.tenants) {
		t.tombstones.delete(join(string(tenant.ID), ""))
	}
}

func deleteRows[K, V any](t *table[K, V], match func(V) bool) {
	var keys []K
	t.scan(func(k K, row V) bool {
		if match(row) {
			keys = append(keys, k)
		}
		return true
	})
	for _, k := range keys {
		t.delete(k)
	}
}

// RetiredServices returns the retired services of a tenant by name.
func RetiredServices(v *View, tenant ci.TenantID) (list []*Tombstone) {
	v.t.tombstones.ascend(join(string(tenant), ""), func(_ string, t *Tombstone) bool {
		if t.Tenant == tenant && t.Service != "" {
			list = append(list, t)
		}
		return t.Tenant == tenant
	})
	return list
}

// CheckNotRetired returns the error with which a release, promotion or deployment of a retired service is refused, or nil.
func CheckNotRetired(v *View, tenant ci.TenantID, name string) error {
	t := v.tombstone(tenant, name)
	if t == nil || name == "" {
		return nil
	}
	return ci.FieldErrorf(ci.Conflict, "service",
		"service %s was retired by %s on %s; delete its service file, or ask a tenant admin to run `slipway service reinstate %[1]s`",
		name, t.Removal.By.Name, t.Removal.At.UTC().Format(time.DateOnly))
}

// ActiveServiceNames returns the names of a tenant's services that are not retired.
func ActiveServiceNames(v *View, tenant ci.TenantID) []string {
	return slices.DeleteFunc(v.ServiceNames(tenant), func(name string) bool { return v.tombstone(tenant, name) != nil })
}

// RetireService removes a service from every environment and sandbox, and refuses its releases,
// promotions and deployments from then on. It deletes no volume, backup or release, and is idempotent.
type RetireService struct {
	Tenant  ci.TenantID
	Service string
	Note    string `json:",omitempty"`
	// Force retires a service that others call.
	Force bool `json:",omitempty"`
}

// Name returns "service.retire".
func (*RetireService) Name() string { return "service.retire" }

func (o *RetireService) check(v *View) error {
	if !slices.Contains(v.ServiceNames(o.Tenant), o.Service) {
		return ci.FieldErrorf(ci.NotFound, "service", "tenant %s has no service %q", o.Tenant, ci.Cut(o.Service, maxID))
	}
	if len(RetiredServices(v, o.Tenant)) >= maxRetired {
		return ci.Errorf(ci.Exhausted, "tenant %s has reached the limit of %d retired services; reinstate one whose service file is deleted",
			o.Tenant, maxRetired)
	}
	var callers []string
	for _, d := range v.callersOf(o.Service, "") {
		callers = append(callers, d.Name)
	}
	if len(callers) > 0 && !o.Force {
		return ci.FieldErrorf(ci.Conflict, "force", "cannot retire %s: it is a peer of %s; deploy them without it, or pass --force",
			o.Service, abridged(callers))
	}
	return nil
}

func (o *RetireService) apply(x *tx) error {
	const reason = "the service was retired"
	v := x.view()
	if CheckNotRetired(v, o.Tenant, o.Service) != nil {
		return nil
	}
	err := o.check(v)
	if err != nil {
		return err
	}
	x.putTombstone(o.Tenant, o.Service, o.Note)
	for _, s := range v.Sandboxes() {
		if s.Tenant == o.Tenant && s.Key.Service == o.Service {
			x.removeSandbox(s, reason)
		}
	}
	announced := false
	for _, s := range x.view().ServicesOf(o.Tenant) {
		if s.Key.Service == o.Service {
			announced = announced || (s.Key.Sandbox == "" && !s.Removing)
			x.nested(&RemoveService{Key: s.Key, Reason: reason, KeepOwned: true})
		}
	}
	if !announced {
		x.announceUndeployed(ci.NotifyServiceRetired, service.Key{Service: o.Service}, o.Service, o.Note)
	}
	for _, listed := range x.view().ServicePromotions(o.Service) {
		p := x.view().Promotion(listed.ID) // stopping one promotion can change or prune another
		if p != nil && !p.State.Final() {
			x.stopPromotion(p, promotion.Canceled, reason)
		}
	}
	// The pipeline of a reinstated service waits for a new release.
	newest := v.Releases(o.Service)[0]
	for _, e := range v.Environments() {
		x.editStage(service.Key{Environment: e.Name, Service: o.Service}, func(s *promotion.Stage) {
			s.Offered = max(s.Offered, newest.Number)
			s.Unoffered = nil
		})
	}
	x.record(ci.AuditEntry{Tenant: o.Tenant, Before: "service " + o.Service, Reason: o.Note}, true)
	return nil
}

// ReinstateService ends the retirement of a service. It deploys nothing.
type ReinstateService struct {
	Tenant  ci.TenantID
	Service string
}

// Name returns "service.reinstate".
func (*ReinstateService) Name() string { return "service.reinstate" }

func (o *ReinstateService) apply(x *tx) error {
	if CheckNotRetired(x.view(), o.Tenant, o.Service) == nil {
		return ci.FieldErrorf(ci.NotFound, "service", "tenant %s has no retired service %q; see `slipway service retired`",
			o.Tenant, ci.Cut(o.Service, maxID))
	}
	x.t.tombstones.delete(join(string(o.Tenant), o.Service))
	x.announceUndeployed(ci.NotifyServiceReinstated, service.Key{Service: o.Service}, o.Service, "")
	x.record(ci.AuditEntry{Tenant: o.Tenant, After: "service " + o.Service}, true)
	return nil
}

// abridged joins the first names of a list for an error message.
func abridged(names []string) string {
	const shown = 10
	if len(names) <= shown {
		return strings.Join(names, ", ")
	}
	return strings.Join(names[:shown], ", ") + " and others"
}
