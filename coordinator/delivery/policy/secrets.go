package policy

import (
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

// governed returns the services through which a policy applies: the promotion's own, and those that it calls or whose secrets it uses.
func (in *Promotion) governed(p *policy.Policy) []string {
	return slices.DeleteFunc(slices.Concat([]string{in.Service}, in.SecretsOf, in.Calls), func(service string) bool {
		return !p.Governs(in.Tenant, service, in.Environment, in.Tier)
	})
}

// denyAsOwners adds the deny rules that hold under the name of a service whose secrets the deployment uses.
func (in *Promotion) denyAsOwners(out *results, p *policy.Policy) {
	for _, service := range in.governed(p) {
		if service == in.Service {
			continue
		}
		as := *in
		as.Service = service
		for _, rule := range p.Promote.Deny {
			own, _ := in.deny(rule)
			if c, recheck := as.deny(rule); own.Met && (!c.Met || !c.Changes.Equal(own.Changes)) {
				out.addTimed(c, recheck)
			}
		}
	}
}

// secrets says whose gates follow the deployment's secrets. It also keeps a protected secret
// from a release that a member may have chosen the code of.
func (in *Promotion) secrets(out *results) {
	if len(in.SecretsOf) > 0 {
		out.add(met(policy.GateSecrets, "uses environment secrets of %s, whose gates also apply", strings.Join(in.SecretsOf, ", ")))
	}
	if len(in.Calls) > 0 {
		out.add(met(policy.GateCallers, "calls %s, whose gates also apply", strings.Join(in.Calls, ", ")))
	}
	if i := slices.IndexFunc(in.Release.Manual, ci.ManualInput.Unchecked); i >= 0 && in.ProtectedSecret != "" {
		out.add(unmet(policy.GateSecrets, "a tenant admin can supply the value, or the workflow can limit it with options or a pattern",
			"%s is protected, and the release's run had free text from a member: %s", in.ProtectedSecret, in.Release.Manual[i]))
	}
}
