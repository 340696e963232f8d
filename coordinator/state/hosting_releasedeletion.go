package state

import (
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func init() { addOp[DeleteReleases](5) }

// DeleteReleases marks releases as deleted, or none of them if one is in use. It is idempotent.
//
// The rows stay until CreateRelease prunes them as usual. Blocks, holds, contributors, the next
// release number and the owner of the service's name are therefore the same as without the deletion.
type DeleteReleases struct {
	Releases []string // IDs
}

// Name returns "release.delete".
func (*DeleteReleases) Name() string { return "release.delete" }

func (o *DeleteReleases) apply(x *tx) error {
	for _, id := range o.Releases {
		r := x.view().Release(id)
		if r == nil {
			return ci.FieldErrorf(ci.NotFound, "release", "there is no release %s", id)
		}
		err := CheckDeleteRelease(x.view(), r)
		if err != nil {
			return err
		}
	}
	for _, id := range o.Releases {
		r := *x.view().Release(id)
		if r.Deleted != nil {
			continue
		}
		r.Deleted = &service.Deletion{By: x.actor, At: x.stamp.Wall}
		x.t.releases.put(id, &r)
		before := strings.TrimSpace(r.Service + " " + r.Name() + " " + r.Image)
		x.record(ci.AuditEntry{Tenant: r.Tenant, SHA: r.Source.SHA, Run: r.Run, Before: before, After: "deleted"}, true)
	}
	return nil
}

// CheckNotDeleted returns the error with which a deployment of a deleted release is refused, or nil.
func CheckNotDeleted(r *service.Release) error {
	if r.Deleted == nil {
		return nil
	}
	return ci.FieldErrorf(ci.NotFound, "release",
		"release %s of %s was deleted by %s on %s; choose one from `slipway release ls --service %[2]s`, or build it again",
		r.Name(), r.Service, r.Deleted.By.Name, r.Deleted.At.UTC().Format(time.DateOnly))
}

// CheckDeleteRelease returns why a release cannot be deleted, or nil.
func CheckDeleteRelease(v *View, r *service.Release) error {
	use := UseOfRelease(v, r)
	if use == nil {
		return nil
	}
	return ci.FieldErrorf(ci.Conflict, "release", "cannot delete release %s of %s: it %s; %s", r.Name(), r.Service, use.Reason, use.Remedy)
}

// ReleaseUse is what prevents the deletion of a release.
type ReleaseUse struct {
	Reason string // a predicate, such as "runs in prod"
	Remedy string
}

// UseOfRelease returns what needs a release, or nil if it can be deleted.
func UseOfRelease(v *View, r *service.Release) *ReleaseUse {
	if r.Deleted != nil {
		return nil
	}
	key := service.Key{Service: r.Service}
	if key.Resource() != "" {
		return &ReleaseUse{"belongs to a database", "change or remove the resource in the service file of " + key.Owner().Service}
	}
	for _, s := range v.ServicesOf(r.Tenant) {
		if s.Key.Service != r.Service {
			continue
		}
		use := useByService(v, s, r)
		if use != nil {
			return use
		}
	}
	for _, p := range v.ServicePromotions(r.Service) {
		if p.Release == r.ID && !p.State.Final() {
			return &ReleaseUse{"has an open promotion to " + p.Key.Environment, "wait for it, or run `slipway promotion cancel " + p.ID + "`"}
		}
	}
	for _, t := range DataOf(v).TenantTransfers(r.Tenant) {
		if t.Good() && t.Setup != nil && t.Setup.Release.ID == r.ID {
			return &ReleaseUse{"has the restore command of backup " + t.ID, "wait until that expires, or run `slipway volume rm-backup " + t.ID + "`"}
		}
	}
	return nil
}

func useByService(v *View, s *service.Service, r *service.Release) *ReleaseUse {
	deploys := func(number int) bool {
		d := v.Deployment(s.Key, number)
		return d != nil && d.Release == r.ID
	}
	hasInstance := slices.ContainsFunc(s.Instances, func(in service.Instance) bool { return deploys(in.Deployment) })
	hasAdopted := slices.ContainsFunc(s.Newer(), func(in service.NewerInstance) bool { return in.Running.Release == r.Name() })
	indexOf := strings.TrimSuffix(s.Key.Environment+"/"+s.Key.Sandbox, "/")
	switch {
	case deploys(s.Current):
		return &ReleaseUse{"runs in " + indexOf, "deploy another release there, or remove the service with `slipway service rm`"}
	case deploys(s.Target):
		return &ReleaseUse{"is rolling out in " + indexOf, "stop the rollout with `slipway service cancel`"}
	case deploys(s.Verified), deploys(fallbackOf(v, s)):
		return &ReleaseUse{"is the last verified release in " + indexOf, "try again when a newer one is verified there"}
	case hasInstance, hasAdopted:
		return &ReleaseUse{"still has an instance in " + indexOf, "try again when that has stopped"}
	}
	return nil
}

// fallbackOf returns the last verified deployment of another release than the active promotion's, or 0.
// An automatic rollback needs it. Service.Verified may have moved on, because it ignores blocks and a
// verification that only the protected branch's service file asks for.
func fallbackOf(v *View, s *service.Service) int {
	p := v.ActivePromotion(s.Key)
	if p == nil || p.Decision.Verify == nil {
		return 0
	}
	stage := v.Pipeline(s.Key.Service).Stages[s.Key.Environment]
	for _, d := range v.Deployments(s.Key) {
		r := v.Release(d.Release)
		_, verified := stage.Verification(r.ID)
		usable := verified && r.Deleted == nil && v.BlockOf(r) == nil
		if usable && d.Phase == service.PhaseSucceeded && r.ID != p.Release {
			return d.Number
		}
	}
	return 0
}

// AvailableReleases returns the releases of a service that are not deleted, newest first.
// Gates must use View.Releases instead.
func AvailableReleases(v *View, name string) []*service.Release {
	return slices.DeleteFunc(v.Releases(name), func(r *service.Release) bool { return r.Deleted != nil })
}
