package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// tenancyLevel is the level from which the state binds names, ranks claims of host
// names and counts instances against steps. Older members apply the same entries below it.
const tenancyLevel = 4

// nameClaimed reports whether a service name has a deployment that serves or rolls
// out, or a promotion on its way to one.
func (v *View) nameClaimed(name string) bool {
	deployed := func(s *service.Service) bool { return s.Key.Service == name && s.Current+s.Target != 0 }
	return slices.ContainsFunc(v.ServicesOf(v.ServiceOwner(name)), deployed) ||
		slices.ContainsFunc(v.ServicePromotions(name), func(p *promotion.Promotion) bool { return !p.State.Final() })
}

// nameAbandoned reports whether only history is left of a service.
func (v *View) nameAbandoned(name string, now time.Time) bool {
	promotions, newest := v.ServicePromotions(name), v.Releases(name)[0]
	owner, source := newest.Tenant, v.SourceOf(name)
	awaitsPromotion := newest.Run != "" && now.Sub(newest.CreatedAt) < buildLife &&
		!slices.ContainsFunc(promotions, func(p *promotion.Promotion) bool { return p.Release == newest.ID })
	runs := func(s *service.Service) bool { return s.Key.Service == name && len(s.Instances)+len(s.Newer()) > 0 }
	switch {
	case DataOf(v).holdsName(name), v.ownsSomething(name):
	case v.nameClaimed(name), awaitsPromotion, slices.ContainsFunc(v.ServicesOf(owner), runs):
	case slices.ContainsFunc(v.Volumes(), func(volume *service.Volume) bool { return volume.Key.Service == name }):
	case slices.ContainsFunc(v.Sandboxes(), func(s *Sandbox) bool { return s.Key.Service == name && s.Tenant == owner && s.Live() }):
	// Taking a name must not undo its binding to a linked repository, lift a block or spare a review.
	case source != nil && v.Repo(source.Repo) != nil:
	case len(v.Pipeline(name).Blocks) > 0, slices.ContainsFunc(promotions, (*promotion.Promotion).NeedsReview):
	default:
		return true
	}
	return false
}

// CheckClaim returns the error with which a tenant's release would fail to claim a service name, or nil.
func CheckClaim(v *View, tenant ci.TenantID, name string, now time.Time) error {
	abandoned := func(name string) bool { return v.nameAbandoned(name, now) }
	if err := CheckNotRetired(v, tenant, name); err != nil {
		return err
	}
	switch owner, own := v.ServiceOwner(name), v.ServiceNames(tenant); {
	case owner == tenant:
	case owner != "" && !abandoned(name):
		return nameTaken(name)
	case len(own) >= MaxServices && !slices.ContainsFunc(own, abandoned):
		return tooManyServices(tenant)
	}
	return nil
}

func nameTaken(name string) error {
	return ci.FieldErrorf(ci.Conflict, "service", "the service name %s belongs to another tenant; choose a different name", name)
}

func tooManyServices(tenant ci.TenantID) error {
	return ci.Errorf(ci.Exhausted, "tenant %s has reached the limit of %d services", tenant, MaxServices)
}

// claimName makes way for a tenant's first release of a name. It frees the name if its
// owner has abandoned it, and one of the tenant's own if it is at MaxServices. It changes
// nothing unless the release can then be stored.
func (x *tx) claimName(r *service.Release) {
	v := x.view()
	abandoned := func(name string) bool { return v.nameAbandoned(name, x.stamp.Wall) }
	owner := v.ServiceOwner(r.Service)
	if owner == r.Tenant || CheckClaim(v, r.Tenant, r.Service, x.stamp.Wall) != nil ||
		v.Tenant(r.Tenant) == nil || r.Trust == ci.TrustUntrusted || v.Release(r.ID) != nil {
		return
	}
	if own := v.ServiceNames(r.Tenant); len(own) >= MaxServices {
		i := slices.IndexFunc(own, abandoned)
		x.pinName(own[i])
		x.freeName(own[i])
	}
	x.pinName(r.Service)
	if owner != "" {
		x.freeName(r.Service)
	}
}

// pinName runs before a name changes its owner. It binds the deployments that still follow
// the owner, and marks the routes that mention the name as changed.
func (x *tx) pinName(name string) {
	v := x.view()
	for _, old := range rowsOf(x.t.deployments) {
		for _, p := range old.Config.Related() {
			if p.Name != name {
				continue
			}
			x.changes.touchService(old.Key)
			if p.Tenant == "" && old.Bound[name] == "" {
				d := *old
				d.Bound = map[string]ci.TenantID{name: v.boundTenant(old, name)}
				maps.Copy(d.Bound, old.Bound)
				x.t.deployments.put(deploymentKey{d.Key, d.Number}, &d)
			}
		}
	}
}

// freeName deletes the history of an abandoned name, so that its next owner inherits nothing.
func (x *tx) freeName(name string) {
	v := x.view()
	owner, releases := v.ServiceOwner(name), v.Releases(name)
	for _, s := range v.ServicesOf(owner) {
		if s.Key.Service == name {
			x.deleteService(s)
		}
	}
	for _, p := range v.ServicePromotions(name) {
		x.t.promotions.delete(p.ID)
	}
	for _, day := range rowsOf(x.t.days) {
		if day.Key.Service == name {
			x.t.days.delete(dayKey(day))
		}
	}
	x.t.pipelines.delete(name)
	x.forgetHoldings(func(k service.Key) bool { return k.Service == name })
	for _, r := range releases {
		x.t.releases.delete(r.ID)
	}
	before := fmt.Sprintf("%s: %d releases, deployed nowhere", name, len(releases))
	x.record(ci.AuditEntry{Action: "service.free", Tenant: owner, Before: before, After: "the name is free"}, true)
}

// BindNames returns Deployment.Bound for a deployment that starts now. A name that the
// deployment it replaces or restores already lists keeps its tenant, so a routine
// deployment does not admit a tenant that has taken the name since.
func (v *View) BindNames(d *service.Deployment) (bound map[string]ci.TenantID) {
	var previous *service.Deployment
	var listed []service.Peer
	if s := v.Service(d.Key); s != nil {
		if previous = v.Deployment(d.Key, cmp.Or(d.Restores, s.Current)); previous != nil {
			listed = previous.Config.Related()
		}
	}
	for _, p := range d.Config.Related() {
		if p.Tenant != "" {
			continue
		}
		tenant := d.Tenant
		if slices.ContainsFunc(listed, func(o service.Peer) bool { return o.Name == p.Name && o.Tenant == "" }) {
			tenant = v.boundTenant(previous, p.Name)
		} else if owner := v.ServiceOwner(p.Name); owner != "" && owner != d.Tenant && v.nameClaimed(p.Name) {
			tenant = owner
		}
		if bound == nil {
			bound = map[string]ci.TenantID{}
		}
		bound[p.Name] = tenant
	}
	return bound
}

// boundTenant returns the tenant whose service a bare name means to a deployment.
func (v *View) boundTenant(d *service.Deployment, name string) ci.TenantID {
	return cmp.Or(d.Bound[name], v.ServiceOwner(name), d.Tenant)
}

// Foreign reports whether a deployment's peer or caller has a name that now belongs to
// another tenant than the deployment means. Routes leave such names out.
func (v *View) Foreign(d *service.Deployment, p service.Peer) bool {
	switch owner := v.ServiceOwner(p.Target()); {
	case p.URL != "" || owner == "":
		return false
	case p.Tenant != "":
		return owner != p.Tenant
	default:
		return owner != d.Tenant && owner != v.boundTenant(d, p.Target())
	}
}
