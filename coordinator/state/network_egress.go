package state

import (
	"cmp"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// EgressOf returns the limits on the connections of a service, without Endpoints, or nil if it has none.
// Routes, placement, steps and the API all take them from here. A database has the limits of its service.
func EgressOf(v *View, k service.Key) *service.EgressLimits {
	s := v.Service(k)
	if s == nil {
		return nil
	}
	limits := &service.EgressLimits{Bounds: egressBounds(v, s.Tenant, k)}
	owner := cmp.Or(v.Service(k.Owner()), s)
	if newest := v.Deployment(owner.Key, cmp.Or(owner.Target, owner.Current, owner.Last)); newest != nil {
		limits.Own = newest.Config.Egress
	}
	if owner == s {
		for _, d := range liveDeployments(v, s) {
			if d.Config.Egress.String() == limits.Own.String() {
				continue
			}
			if limits.Earlier == nil {
				limits.Earlier = map[int]*service.Egress{}
			}
			limits.Earlier[d.Number] = d.Config.Egress
		}
	}
	if limits.Own == nil && len(limits.Earlier)+len(limits.Bounds) == 0 {
		return nil
	}
	return limits
}

func egressBounds(v *View, tenant ci.TenantID, k service.Key) (bounds []service.EgressBound) {
	env := v.Environment(k.Environment)
	if env == nil {
		return nil
	}
	for _, p := range v.Policies(tenant) {
		if p.Egress != nil && p.Selects(tenant, k.Owner().Service, env.Name, string(env.Tier)) {
			bounds = append(bounds, service.EgressBound{Policy: p.String(), Egress: *p.Egress})
		}
	}
	return bounds
}

// admitEgress refuses a release whose rules a policy would cut. A rollback or a restart runs with what the policy leaves.
func admitEgress(v *View, d *service.Deployment) error {
	if d.Config.Egress == nil {
		return nil
	}
	for _, db := range DataOf(v).DatabasesOf(d.Key) {
		for _, id := range DataOf(v).HostsOf(db.Key) {
			a := v.Agent(id)
			if a != nil && !slices.Contains(a.Capabilities, capEgress) {
				return ci.FieldErrorf(ci.Conflict, "egress", "database %s is on agent %s, which cannot enforce egress rules; upgrade the agent", db.Key, a.Name)
			}
		}
	}
	if d.Kind != service.KindDeploy {
		return nil
	}
	limits := &service.EgressLimits{Bounds: egressBounds(v, d.Tenant, d.Key)}
	for _, rule := range d.Config.Egress.Rules {
		if bound := limits.Exceeded(rule); bound != nil {
			return ci.FieldErrorf(ci.Forbidden, "egress", "the egress rule %s of %s exceeds %s, which allows %s; "+
				"narrow the rule, or ask an administrator to change the policy", rule, d.Key, bound.Policy, ci.Cut(bound.Egress.String(), 500))
		}
	}
	return nil
}

// CloudResources are the buckets and stacks of a deployment.
type CloudResources struct {
	// Buckets has the names of the resources.
	Buckets []string
	Stacks  []*service.Stack
	// Env describes them. It lacks the variables of the service file, which would lead around a policy.
	Env map[string]string
}

// CloudResourcesOf returns the resources that egress rules leave open to a service.
func CloudResourcesOf(v *View, k service.Key) (list []CloudResources) {
	s := v.Service(k)
	if s == nil {
		return nil
	}
	for _, d := range liveDeployments(v, s) {
		bare := *d
		bare.Config.Env = nil
		list = append(list, CloudResources{Buckets: d.Config.Buckets, Stacks: StacksOf(v).of(d), Env: v.DeploymentEnv(&bare)})
	}
	return list
}
