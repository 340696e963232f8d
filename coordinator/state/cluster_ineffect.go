package state

import (
	"bytes"
	"reflect"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// InEffect reports whether the op of a setting would succeed, and change nothing but who saved it and when. The
// caller then does not propose it, which works at every level. It sees only the rows of tables.
func InEffect(v *View, actor ci.Actor, op Op) bool {
	switch o := op.(type) {
	case *CreateTenant:
		return o.inEffect(v)
	case *PutScaleGroup:
		return o.inEffect(v)
	}
	fork := v.fork()
	changed := false
	for _, spec := range tableSpecs {
		spec.onWrite(&fork, func(old, now any) { changed = changed || !sameSetting(old, now) })
	}
	_, err := simulateOn(fork, actor, v.Stamp().Wall, op)
	return err == nil && !changed
}

// inEffect compares only what the op sets, because later commands may have changed the rest. A tenant that a
// user has created is never the one that an administrator means.
func (o *CreateTenant) inEffect(v *View) bool {
	old := v.Tenant(o.Tenant.ID)
	if old == nil || old.CreatedBy != "" {
		return false
	}
	lacksGrant := slices.ContainsFunc(o.Tenant.Grants, func(grant string) bool { return !old.Granted(grant) })
	otherQuota := o.Tenant.MaxQueued != 0 && o.Tenant.MaxQueued != old.MaxQueued
	lacksRestriction := o.Tenant.Restricted && !old.Restricted
	return !lacksGrant && !otherQuota && !lacksRestriction
}

// inEffect is false for a group with a problem, because saving its settings is how an operator ends its pause.
func (o *PutScaleGroup) inEffect(v *View) bool {
	scaling := ScalingOf(v)
	named := scale.Group{Pool: o.Pool, Name: o.Group}
	old := scaling.Group(named.Key())
	if old == nil || old.Removing || old.Failures > 0 || scaling.Problem(old) != "" {
		return false
	}
	return sameSetting(old.Spec, o.Spec)
}

func sameSetting(old, now any) bool {
	before, oldErr := encMode.Marshal(withoutStamp(old))
	after, nowErr := encMode.Marshal(withoutStamp(now))
	return oldErr == nil && nowErr == nil && bytes.Equal(before, after)
}

// withoutStamp returns a row without the record of who saved it and when.
func withoutStamp(row any) any {
	if reflect.ValueOf(row).IsZero() {
		return nil
	}
	switch r := row.(type) {
	case *ci.AuditEntry:
		return nil
	case *ci.Variable:
		bare := *r
		bare.SetBy = ci.Actor{}
		bare.SetAt = time.Time{}
		return bare
	case *Certificate:
		return r.Pair
	case *service.ResourceType:
		bare := *r
		bare.PublishedAt = time.Time{}
		return bare
	}
	return row
}
