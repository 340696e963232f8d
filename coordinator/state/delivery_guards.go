package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"
)

// maxWorkflowSecrets bounds Stage.WorkflowSecrets.
const maxWorkflowSecrets = MaxSecrets

// Guard is what protects a service in an environment.
type Guard struct {
	Policies []*policy.Policy
	// Approvals are the distinct approval rules of its service files.
	Approvals []*policy.Approvals
}

// Any reports whether the service is guarded.
func (g Guard) Any() bool { return len(g.Policies)+len(g.Approvals) > 0 }

// Require adds an approval rule, unless the guard has it.
func (g *Guard) Require(rule *policy.Approvals) {
	if !g.requires(rule) {
		g.Approvals = append(g.Approvals, rule)
	}
}

func (g Guard) requires(rule *policy.Approvals) bool {
	return slices.ContainsFunc(g.Approvals, func(o *policy.Approvals) bool {
		return o.Count == rule.Count && slices.Equal(o.Groups, rule.Groups)
	})
}

// includes reports whether whatever passes g also passes other.
func (g Guard) includes(other Guard) bool {
	return !slices.ContainsFunc(other.Policies, func(p *policy.Policy) bool { return !slices.Contains(g.Policies, p) }) &&
		!slices.ContainsFunc(other.Approvals, func(rule *policy.Approvals) bool { return !g.requires(rule) })
}

// GuardOf returns the policies of a key, and the approval rules of the given files, of the protected branch's
// and of the one that the environment runs. All of them hold, so removing a rule needs its approval once more.
// A service that does not run keeps its last rules for as long as it owns something.
func (v *View) GuardOf(tenant ci.TenantID, k service.Key, files ...*service.File) (g Guard) {
	k = k.Owner() // a database is guarded like its service
	if protected := v.Pipeline(k.Service).Rules; protected != nil {
		files = append(slices.Clip(files), &protected.File)
	}
	retained := v.holding(k).Approvals
	if s := v.Service(k); s != nil && k.Sandbox == "" {
		// During its first rollout, a service has only a target.
		if d := v.Deployment(k, cmp.Or(s.Current, s.Target)); d != nil {
			files = append(slices.Clip(files), &v.Release(d.Release).File)
		}
		if s.Current != 0 {
			retained = nil
		}
	}
	for _, f := range files {
		if a := f.For(k.Environment).Approvals; a != nil && a.Count > 0 {
			g.Require(&policy.Approvals{Count: a.Count, Groups: a.Groups})
		}
	}
	for _, rule := range retained {
		g.Require(rule)
	}
	if e := v.Environment(k.Environment); e != nil {
		g.Policies = slices.DeleteFunc(v.Policies(tenant), func(p *policy.Policy) bool {
			return !p.Governs(tenant, k.Service, e.Name, string(e.Tier))
		})
	}
	return g
}

// SecretOwner is a guarded service that uses an environment secret.
type SecretOwner struct {
	Service string
	Guard   Guard
}

// SecretOwners returns the guarded services, other than the key itself, that use any of the
// named secrets of the key's environment. Their gates follow those secrets.
func (v *View) SecretOwners(tenant ci.TenantID, k service.Key, names ...string) (owners []SecretOwner) {
	if len(names) == 0 {
		return nil
	}
	for _, name := range v.ServiceNames(tenant) {
		other := service.Key{Environment: k.Environment, Service: name}
		if other == k || !slices.ContainsFunc(v.usedSecrets(other), func(used string) bool { return slices.Contains(names, used) }) {
			continue
		}
		if g := v.GuardOf(tenant, other); g.Any() {
			owners = append(owners, SecretOwner{name, g})
		}
	}
	return owners
}

// ForeignOwner returns a deployed, guarded service of another repository than link's that uses one of the
// named secrets, or "". Without a second person, the gates of that service trust only its own repository.
// It ignores the secrets that the key already runs with.
func (v *View) ForeignOwner(tenant ci.TenantID, k service.Key, link ci.RepoID, names ...string) string {
	if s := v.Service(k); s != nil && v.Deployment(k, s.Current) != nil {
		has := EnvironmentSecrets(v.Deployment(k, s.Current))
		names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(has, name) })
	}
	for _, owner := range v.SecretOwners(tenant, k, names...) {
		key := service.Key{Environment: k.Environment, Service: owner.Service}
		deployed := v.Service(key) != nil || v.holding(key).Deployed
		if deployed && !FromRepository(v, owner.Service, link) {
			return owner.Service
		}
	}
	return ""
}

// FromRepository reports whether a service belongs to any directory of a link's repository.
func FromRepository(v *View, name string, link ci.RepoID) bool {
	source := v.SourceOf(name)
	repo := v.Repo(link)
	return source != nil && repo != nil && (promotion.Binding{URL: source.URL, AnyDir: true}).Matches(repo)
}

// usedSecrets returns the names of the secrets that a service owns or runs with, that its workflows have
// used, or that its protected branch asks for.
func (v *View) usedSecrets(k service.Key) []string {
	pipeline := v.Pipeline(k.Service)
	names := slices.Concat(pipeline.Stages[k.Environment].WorkflowSecrets, v.holding(k).names(ownedSecret))
	s := v.Service(k)
	stored := s != nil && s.Removing && v.Level() >= originLevel // by the removal
	if s != nil && !stored {
		for _, d := range v.activeDeployments(s) {
			names = append(names, d.Config.SecretNames()...)
		}
	}
	return append(names, v.secretsOfRules(k)...)
}

// EnvironmentSecrets returns the names of the environment secrets that a deployment has pinned.
func EnvironmentSecrets(d *service.Deployment) (names []string) {
	for _, pinned := range d.Secrets {
		if _, scoped := pinned.ID.Kind.Environment(); scoped {
			names = append(names, pinned.ID.Name)
		}
	}
	return names
}

// ProtectedSecret returns a protected secret that a deployment's instances can read, or nil.
// Protecting a secret also protects the earlier versions that are still deployed.
func (v *View) ProtectedSecret(d *service.Deployment) *ci.Secret {
	for _, pinned := range d.Secrets {
		for _, s := range []*ci.Secret{v.PinnedSecret(pinned), v.Secret(pinned.ID)} {
			if s != nil && s.Protected && s.ID.Kind != ci.SecretRegistry {
				return s
			}
		}
	}
	return nil
}

// WhyGuarded says why a member may not run a command of their own beside a deployment, or returns "".
func (v *View) WhyGuarded(d *service.Deployment) string {
	env, own := v.Environment(d.Key.Environment), v.GuardOf(d.Tenant, d.Key, &v.Release(d.Release).File)
	switch {
	case env.Tier == service.TierProduction:
		return env.Name + " is a production environment"
	case len(own.Policies) > 0:
		return "a policy covers its promotions"
	case len(own.Approvals) > 0:
		return "its service file requires approvals"
	}
	if owners := v.SecretOwners(d.Tenant, d.Key, EnvironmentSecrets(d)...); len(owners) > 0 {
		return "it uses an environment secret of the guarded service " + owners[0].Service
	}
	return v.guardedReach(d)
}

// hasGuardedSecrets reports whether a deployment has an environment secret that is behind its own or another service's gates.
func (v *View) hasGuardedSecrets(d *service.Deployment) bool {
	names := EnvironmentSecrets(d)
	own := v.GuardOf(d.Tenant, d.Key, &v.Release(d.Release).File)
	return len(names) > 0 && (own.Any() || len(v.SecretOwners(d.Tenant, d.Key, names...)) > 0)
}

// UnguardedServices returns a tenant's services in an environment that have no gates, if it also has guarded
// ones there. If next is not nil, it counts instead of the stored version of that policy.
func (v *View) UnguardedServices(tenant ci.TenantID, environment string, next *policy.Policy) (names []string) {
	guarded := false
	for _, s := range v.ServicesOf(tenant) {
		if s.Key.Environment != environment || s.Key.Sandbox != "" || s.Key.Resource() != "" || s.Removing {
			continue
		}
		g := v.GuardOf(tenant, s.Key)
		if next != nil {
			g.Policies = slices.DeleteFunc(g.Policies, func(p *policy.Policy) bool { return p.Tenant == next.Tenant && p.Name == next.Name })
			if next.Governs(tenant, s.Key.Service, environment, string(v.Environment(environment).Tier)) {
				g.Policies = append(g.Policies, next)
			}
		}
		if guarded = guarded || g.Any(); !g.Any() {
			names = append(names, s.Key.Service)
		}
	}
	if !guarded {
		return nil
	}
	slices.Sort(names)
	return names
}

// CheckRestart returns why a member may not restart a service, or nil. A restart pins the current secrets,
// so it can obtain a value that is behind another service's gates.
func (v *View) CheckRestart(s *service.Service) error {
	current := v.Deployment(s.Key, s.Current)
	if current == nil {
		return nil
	}
	own := v.GuardOf(s.Tenant, s.Key)
	for _, name := range current.Config.SecretNames() {
		secret := v.Secret(ci.SecretID{Tenant: s.Tenant, Kind: ci.EnvironmentSecret(s.Key.Environment), Name: name})
		if secret == nil || slices.Contains(current.Secrets, service.PinnedSecret{ID: secret.ID, Version: secret.Version}) {
			continue
		}
		for _, owner := range v.SecretOwners(s.Tenant, s.Key, name) {
			if !own.includes(owner.Guard) {
				return ci.Errorf(ci.Forbidden, "a restart would give %s a new value of %s, which is behind the gates of %s; "+
					"use `slipway promote`, or ask a tenant admin", s.Key, secret.ID, owner.Service)
			}
		}
	}
	return nil
}

// withheld says why a step of a promotion's run may not have a secret of the environment, or returns "".
// The promotion has passed the gates that follow its deployment's secrets, but the gates do not see a step's own.
func (v *View) withheld(r *ci.Run, id ci.SecretID) string {
	if _, scoped := id.Kind.Environment(); !scoped || r.Target == nil {
		return ""
	}
	key := TargetKey(r.Target)
	d := v.Deployment(key, r.Target.Deployment)
	if d == nil {
		return fmt.Sprintf("%s is not available, because the run's deployment no longer exists", id)
	}
	passed := v.GuardOf(r.Tenant, key, &v.Release(d.Release).File)
	for _, owner := range v.SecretOwners(r.Tenant, key, EnvironmentSecrets(d)...) {
		passed.Policies = append(passed.Policies, owner.Guard.Policies...)
		passed.Approvals = append(passed.Approvals, owner.Guard.Approvals...)
	}
	var missed []string
	for _, owner := range v.SecretOwners(r.Tenant, key, id.Name) {
		if !passed.includes(owner.Guard) {
			missed = append(missed, owner.Service)
		}
	}
	approved := len(passed.Approvals) > 0 || slices.ContainsFunc(passed.Policies, func(p *policy.Policy) bool {
		return p.Promote != nil && p.Promote.Approvals != nil
	})
	listed := slices.Contains(EnvironmentSecrets(d), id.Name) || slices.Contains(v.Pipeline(key.Service).Stages[key.Environment].WorkflowSecrets, id.Name)
	if len(missed) == 0 && !approved && !listed && r.Trigger != nil {
		if owner := v.ForeignOwner(r.Tenant, key, r.Trigger.Repo, id.Name); owner != "" {
			missed = append(missed, owner)
		}
	}
	if len(missed) == 0 {
		return ""
	}
	return fmt.Sprintf("%s is behind the gates of %s: list it under secrets in the service file of %s, so that its promotions pass them",
		id, strings.Join(missed, ", "), key.Service)
}
