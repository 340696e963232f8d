package state

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

func init() {
	addOp[ApplyPolicy](3)
	addOp[RemovePolicy](3)
}

// PoliciesTable names the policies in Changes.Tables.
const PoliciesTable = "policy"

const (
	// MaxPolicies is the maximum number of policies of the cluster, and of each tenant.
	MaxPolicies = 50
	// maxPolicyNames also counts the names of removed policies, whose version numbers are kept.
	maxPolicyNames = 1000
	// keptPolicyVersions is how many versions of a policy are stored.
	keptPolicyVersions = 20
)

var policyTable = register(tableSpec[string, *policy.Revision]{
	name: PoliciesTable, field: func(t *tables) **table[string, *policy.Revision] { return &t.policies },
	less: cmp.Less[string], key: policyKey, watched: true,
})

func policyKey(r *policy.Revision) string {
	return join(string(r.Policy.Tenant), r.Policy.Name, fmt.Sprintf("%010d", r.Policy.Version))
}

// ApplyPolicy stores a new version of a policy, unless the current version has the same text.
type ApplyPolicy struct {
	Policy policy.Policy
	Text   string
}

// Name returns "policy.apply".
func (*ApplyPolicy) Name() string { return "policy.apply" }

func (o *ApplyPolicy) apply(x *tx) error {
	p := o.Policy
	if err := checkID("policy", p.Name); err != nil {
		return err
	}
	if _, ok := x.t.tenants.get(p.Tenant); !ok && p.Tenant != "" {
		return ci.FieldErrorf(ci.NotFound, "tenant", "there is no tenant %q", p.Tenant)
	}
	v := &View{t: *x.t}
	versions, current := v.PolicyVersions(p.Tenant, p.Name), v.Policy(p.Tenant, p.Name)
	switch {
	case current != nil && current.Text == o.Text:
		return nil
	case current == nil && len(v.OwnPolicies(p.Tenant)) >= MaxPolicies:
		return ci.Errorf(ci.Invalid, "cannot store policy %s: the limit is %d policies; remove one first", p.Name, MaxPolicies)
	case len(versions) == 0 && len(x.t.latestPolicies(p.Tenant)) >= maxPolicyNames:
		return ci.Errorf(ci.Invalid, "cannot store policy %s: the limit is %d names; reuse that of a removed policy", p.Name, maxPolicyNames)
	}
	p.Version = 1
	if len(versions) > 0 {
		p.Version = versions[len(versions)-1].Policy.Version + 1
	}
	x.putPolicy(versions, current, &policy.Revision{Policy: &p, Text: o.Text})
	return nil
}

// RemovePolicy removes a policy. Its earlier versions stay readable.
type RemovePolicy struct {
	Tenant ci.TenantID
	Policy string
}

// Name returns "policy.remove".
func (*RemovePolicy) Name() string { return "policy.remove" }

func (o *RemovePolicy) apply(x *tx) error {
	v := &View{t: *x.t}
	current := v.Policy(o.Tenant, o.Policy)
	if current == nil {
		return ci.FieldErrorf(ci.NotFound, "name", "there is no policy %q; `slipway policy ls` lists them", o.Policy)
	}
	removed := &policy.Policy{Name: o.Policy, Tenant: o.Tenant, Version: current.Policy.Version + 1}
	x.putPolicy(v.PolicyVersions(o.Tenant, o.Policy), current, &policy.Revision{Policy: removed, Removed: true})
	return nil
}

func (x *tx) putPolicy(versions []*policy.Revision, current, next *policy.Revision) {
	for _, old := range versions[:max(0, len(versions)+1-keptPolicyVersions)] {
		x.t.policies.delete(policyKey(old))
	}
	next.By, next.At = x.actor, x.stamp.Wall
	x.announceNetworks(func() { x.t.policies.put(policyKey(next), next) })
	describe := func(r *policy.Revision) string {
		if r == nil || r.Removed {
			return ""
		}
		// The digest is abbreviated so that it cannot be mistaken for a commit.
		return fmt.Sprintf("%s (sha256 %.16x)", r.Policy, sha256.Sum256([]byte(r.Text)))
	}
	x.record(ci.AuditEntry{Tenant: next.Policy.Tenant, Before: describe(current), After: describe(next)}, true)
}

func (t *tables) policiesUnder(prefix string) (list []*policy.Revision) {
	t.policies.ascend(prefix, func(k string, r *policy.Revision) bool {
		if !strings.HasPrefix(k, prefix) {
			return false
		}
		list = append(list, r)
		return true
	})
	return list
}

// latestPolicies returns the last version of each of an owner's policies, removed or not.
func (t *tables) latestPolicies(owner ci.TenantID) (list []*policy.Revision) {
	all := t.policiesUnder(string(owner) + sep)
	for i, r := range all {
		if i+1 == len(all) || all[i+1].Policy.Name != r.Policy.Name {
			list = append(list, r)
		}
	}
	return list
}

// PolicyVersions returns the stored versions of a policy, oldest first. The empty owner is the cluster.
func (v *View) PolicyVersions(owner ci.TenantID, name string) []*policy.Revision {
	return v.t.policiesUnder(join(string(owner), name) + sep)
}

// Policy returns the current version of a policy, or nil.
func (v *View) Policy(owner ci.TenantID, name string) *policy.Revision {
	if all := v.PolicyVersions(owner, name); len(all) > 0 && !all[len(all)-1].Removed {
		return all[len(all)-1]
	}
	return nil
}

// OwnPolicies returns the current policies of a tenant, or of the cluster, by name.
func (v *View) OwnPolicies(owner ci.TenantID) (list []*policy.Revision) {
	for _, r := range v.t.latestPolicies(owner) {
		if !r.Removed {
			list = append(list, r)
		}
	}
	return list
}

// Policies returns the current policies that cover a tenant: first the cluster's, then its own.
func (v *View) Policies(tenant ci.TenantID) (list []*policy.Policy) {
	all := v.OwnPolicies("")
	if tenant != "" {
		all = append(all, v.OwnPolicies(tenant)...)
	}
	for _, r := range all {
		if r.Policy.Covers(tenant) {
			list = append(list, r.Policy)
		}
	}
	return list
}

// Governed reports whether a policy has rules for the promotions of a service to an environment.
func (v *View) Governed(tenant ci.TenantID, service, environment, tier string) bool {
	for _, p := range v.Policies(tenant) {
		if p.Governs(tenant, service, environment, tier) {
			return true
		}
	}
	return false
}
