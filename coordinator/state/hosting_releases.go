package state

import (
	"strings"

	"github.com/slipway-ci/slipway/coordinator/cluster/historylimit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func init() { addOp[CreateRelease](3) }

const (
	// MaxServices is the maximum number of service names that one tenant owns.
	MaxServices = 100
	// keptReleases is how many releases of a service are retained beside those
	// that a retained deployment uses.
	keptReleases = 50
)

// CreateRelease stores a release, and claims the service's name for its tenant.
// It is idempotent by Release.ID. The state sets Service, Number, CreatedBy,
// CreatedAt, and Digest if Image names one.
type CreateRelease struct {
	Release service.Release
	// Claim takes the name over if its owner has abandoned it, and keeps the peers and callers
	// of existing deployments from passing to the new owner. Every new request sets it.
	Claim bool `json:",omitempty"`
	// Announce has no effect. Stored logs have it.
	Announce bool `json:",omitempty"`
}

// Name returns "release.create".
func (*CreateRelease) Name() string { return "release.create" }

func (o *CreateRelease) apply(x *tx) error {
	r, v := o.Release, x.view()
	r.Service, r.Number, r.CreatedBy, r.CreatedAt = r.File.Service, 1, x.actor, x.stamp.Wall
	if err := checkID("release", r.ID); err != nil {
		return err
	}
	if err := service.CheckName("service", r.Service); err != nil {
		return err
	}
	if err := CheckNotRetired(v, r.Tenant, r.Service); err != nil {
		return err
	}
	if o.Claim {
		x.claimName(&r)
	}
	switch owner := v.ServiceOwner(r.Service); {
	case v.Tenant(r.Tenant) == nil:
		return ci.FieldErrorf(ci.NotFound, "tenant", "there is no tenant %q", r.Tenant)
	case r.Trust == ci.TrustUntrusted:
		return ci.Errorf(ci.Forbidden, "a pull request from a fork cannot create a release")
	case owner != "" && owner != r.Tenant:
		return nameTaken(r.Service)
	case owner == "" && len(v.ServiceNames(r.Tenant)) >= MaxServices:
		return tooManyServices(r.Tenant)
	}
	if old := v.Release(r.ID); old != nil {
		if old.Service != r.Service {
			return ci.Errorf(ci.Conflict, "release %s belongs to another service", r.ID)
		}
		return nil
	}
	if x.t.level.Level >= 4 { // before that, only the leader checks
		if err := v.CheckSource(r.Service, r.Repo); err != nil {
			return err
		}
	}
	x.storeSource(r.Service) // an older service's, before its releases are pruned
	if strings.Contains(r.Image, "@sha256:") || strings.HasPrefix(r.Image, "sha256:") {
		r.Digest = r.Image
	}
	for i, old := range v.Releases(r.Service) {
		r.Number = max(r.Number, old.Number+1)
		if i+1 >= historylimit.Rows(keptReleases) && !x.t.deployments.indexes[deploymentsByRelease].has(old.ID) && !x.t.releaseInUse(old) {
			x.t.releases.delete(old.ID)
		}
	}
	x.t.releases.put(r.ID, &r)
	x.storeSource(r.Service)
	x.record(ci.AuditEntry{
		Tenant: r.Tenant, SHA: r.Source.SHA, Run: r.Run, Reason: strings.TrimPrefix(auditInputs(r.Manual), "; "),
		After: strings.TrimSpace(r.Service + " " + r.Name() + " " + r.Image),
	}, true)
	return nil
}
