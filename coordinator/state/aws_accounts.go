package state

import (
	"fmt"
	"maps"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// MaxServiceRoles is the maximum number of service roles in an environment.
const MaxServiceRoles = 1000

// AWSAccountOf returns an environment's account. It is zero for an environment that
// uses the cluster's account or has been removed.
func AWSAccountOf(v *View, environment string) service.AWSAccount {
	e := v.Environment(environment)
	if e == nil {
		return service.AWSAccount{}
	}
	return e.AWS
}

// checkAWS validates an environment's account and roles.
func (x *tx) checkAWS(e *service.Environment, leaveBuckets bool) error {
	err := e.AWS.Check()
	if err != nil {
		return err
	}
	if len(e.ServiceRoles) > MaxServiceRoles {
		return ci.Errorf(ci.Exhausted, "environment %s has reached the limit of %d service roles", e.Name, MaxServiceRoles)
	}
	err = checkRoleUse(x.view(), e)
	if err != nil {
		return err
	}
	return checkRelocation(x.view(), e, leaveBuckets)
}

// checkRoleUse keeps an account role from being bound to a tenant or a service. Those get
// sessions without a session policy, which would reach the resources of all tenants.
func checkRoleUse(v *View, changed *service.Environment) error {
	environments := slices.DeleteFunc(v.Environments(), func(e *service.Environment) bool { return e.Name == changed.Name })
	environments = append(environments, changed)
	for _, owner := range environments {
		if owner.AWS.Role == "" {
			continue
		}
		for _, e := range environments {
			bound := slices.AppendSeq(slices.Collect(maps.Values(e.Roles)), maps.Values(e.ServiceRoles))
			if slices.ContainsFunc(bound, func(arn string) bool { return service.SameRole(arn, owner.AWS.Role) }) {
				return ci.FieldErrorf(ci.Conflict, "roles", "%s cannot be both the account role of environment %s and the role of a tenant or "+
					"service in %s: it reaches the resources of all tenants; create a separate role", owner.AWS.Role, owner.Name, e.Name)
			}
		}
	}
	return nil
}

// checkRelocation refuses to point an environment away from its resources. It also applies to a new
// environment, because buckets and stacks outlive a removed one of the same name.
func checkRelocation(v *View, e *service.Environment, leaveBuckets bool) error {
	target := e.AWS.Location()
	old := v.Environment(e.Name)
	if old != nil && old.AWS.Location() == target {
		return nil
	}
	refuse := func(format string, args ...any) error {
		return ci.FieldErrorf(ci.Conflict, "aws_role", "cannot put environment %s in %s: %s", e.Name, target, fmt.Sprintf(format, args...))
	}
	for _, s := range StacksOf(v).All() {
		if s.Key.Environment == e.Name && s.Location != target {
			return refuse("resource %s is in %s, and Slipway does not move resources; delete it with `slipway resource rm`, or use a new environment",
				s.Key, s.Location)
		}
	}
	for _, s := range v.Services() {
		if s.Key.Environment == e.Name && len(v.CloudAccess(s.Key).Buckets) > 0 {
			return refuse("service %s uses buckets in %s, and Slipway does not move data; remove the service, or use a new environment",
				s.Key, AWSAccountOf(v, e.Name).Location())
		}
	}
	if leaveBuckets {
		return nil
	}
	for _, b := range rowsOf(v.t.buckets) {
		if b.Environment == e.Name && b.Location != target {
			return refuse("bucket %s of tenant %s is in %s; pass --aws-leave-buckets to leave the buckets there and start with empty ones",
				b.Name, b.Tenant, b.Location)
		}
	}
	return nil
}

// checkAccountUnused keeps the role with which an environment's stacks can be deleted.
func checkAccountUnused(v *View, e *service.Environment) error {
	if e.AWS.Role == "" {
		return nil
	}
	for _, s := range StacksOf(v).All() {
		if s.Key.Environment == e.Name {
			return ci.Errorf(ci.Conflict, "cannot remove environment %s: resource %s is in %s; delete it with `slipway resource rm`", e.Name, s.Key, s.Location)
		}
	}
	return nil
}

// describeAWS returns the account and the service roles for an audit entry.
func describeAWS(e *service.Environment) (text string) {
	if e.AWS.Role != "" {
		text = fmt.Sprintf(", AWS role %s in %s", e.AWS.Role, e.AWS.Region)
	}
	for _, key := range slices.Sorted(maps.Keys(e.ServiceRoles)) {
		text += fmt.Sprintf(", role %s for %s", e.ServiceRoles[key], key)
	}
	return text
}
