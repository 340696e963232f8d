package state

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func init() {
	addOp[SetSecret](3)
	addOp[RemoveSecret](3)
	addOp[PruneSecrets](3)
}

// MaxSecrets is the maximum number of secrets of one kind in a tenant.
const MaxSecrets = 1000

// maxSecretVersions bounds the retired versions of one secret that await pruning.
const maxSecretVersions = 100

// secretKey orders versions by tenant, kind, name and age.
type secretKey struct {
	ID      ci.SecretID
	Version int
}

func (k secretKey) less(o secretKey) bool {
	return cmp.Or(cmp.Compare(k.ID.Tenant, o.ID.Tenant), cmp.Compare(k.ID.Kind, o.ID.Kind),
		cmp.Compare(k.ID.Name, o.ID.Name), cmp.Compare(k.Version, o.Version)) < 0
}

func keyOfSecret(s *ci.Secret) secretKey { return secretKey{s.ID, s.Version} }

// SecretsTable names the secrets in Changes.Tables.
const SecretsTable = "secret"

var secretTable = register(tableSpec[secretKey, *ci.Secret]{
	name: SecretsTable, field: func(t *tables) **table[secretKey, *ci.Secret] { return &t.secretVersions },
	less: secretKey.less, key: keyOfSecret, watched: true,
})

// SetSecret stores a new version of a secret and retires the current one.
type SetSecret struct {
	ID     ci.SecretID
	Target string
	Value  ci.Sealed
	// Protected, when nil, keeps the setting of the current version.
	Protected *bool
	// IfAbsent leaves a current version in place.
	IfAbsent bool
	// Repo names the link of a ci.LinkSecret for display.
	Repo string `json:",omitempty"`
	// Role is the IAM role of a registry credential.
	Role string `json:",omitempty"`
}

// Name returns "secret.set".
func (*SetSecret) Name() string { return "secret.set" }

func (o *SetSecret) apply(x *tx) error {
	if err := ci.CheckSecretName(o.ID.Name); err != nil {
		return err
	}
	if _, ok := x.t.tenants.get(o.ID.Tenant); !ok && o.ID.Kind != ci.SecretSigningKey {
		return ci.FieldErrorf(ci.NotFound, "tenant", "there is no tenant %q", o.ID.Tenant)
	}
	if name, scoped := o.ID.Kind.Environment(); scoped && x.view().Environment(name) == nil {
		return noEnvironment(name)
	}
	if _, ok := x.t.dataKeys.get(o.Value.Key); !ok {
		return ci.Errorf(ci.Conflict, "cannot store %s: its data key %s is not in the state; try again", o.ID, o.Value.Key)
	}
	v := &View{t: *x.t}
	versions := v.SecretVersions(o.ID)
	s := &ci.Secret{ID: o.ID, Version: 1, Target: o.Target, Repo: o.Repo, Role: o.Role, Value: o.Value, SetBy: x.actor, SetAt: x.stamp.Wall}
	if len(versions) > 0 {
		s.Version = versions[len(versions)-1].Version + 1
	}
	current := v.Secret(o.ID)
	switch {
	case current != nil && o.IfAbsent:
		return nil
	case len(versions) > maxSecretVersions:
		return ci.Errorf(ci.Exhausted, "cannot store %s: %d earlier versions are still retained; try again in a few minutes", o.ID, len(versions))
	case current == nil && len(v.Secrets(o.ID.Tenant, o.ID.Kind)) >= MaxSecrets,
		current == nil && o.Repo != "" && len(LinkSecrets(v, o.ID.Tenant)) >= MaxSecrets:
		return ci.Errorf(ci.Invalid, "cannot store %s: tenant %s has reached the limit of %d; remove one first", o.ID, o.ID.Tenant, MaxSecrets)
	}
	entry := ci.AuditEntry{Tenant: o.ID.Tenant}
	if current != nil {
		s.Protected, entry.Before = current.Protected, describeSecret(current)
		x.retire(current)
	}
	if o.Protected != nil {
		s.Protected = *o.Protected
	}
	x.t.secretVersions.put(keyOfSecret(s), s)
	entry.After = describeSecret(s)
	x.record(entry, false)
	return nil
}

func describeSecret(s *ci.Secret) string {
	text := fmt.Sprintf("%s, version %d", s.ID, s.Version)
	if s.Repo != "" {
		text = fmt.Sprintf("secret %s of repository %s, version %d", s.ID.Name, s.Repo, s.Version)
	}
	if s.ID.Kind == ci.SecretGit || s.ID.Kind == ci.SecretRegistry {
		text += ", for " + s.Target
	}
	if s.Role != "" {
		text += ", role " + s.Role
	}
	if s.Protected {
		text += ", protected"
	}
	return text
}

func (x *tx) retire(s *ci.Secret) {
	old := *s
	old.Retired = max(x.stamp.Cluster, 1)
	x.t.secretVersions.put(keyOfSecret(&old), &old)
}

// removeSecret retires a current version without a successor.
func (x *tx) removeSecret(s *ci.Secret) {
	x.retire(s)
	x.t.overrides.delete(secretKey{ID: s.ID})
}

// RemoveSecret retires the current version of a secret.
type RemoveSecret struct{ ID ci.SecretID }

// Name returns "secret.remove".
func (*RemoveSecret) Name() string { return "secret.remove" }

func (o *RemoveSecret) apply(x *tx) error {
	s := (&View{t: *x.t}).Secret(o.ID)
	if s == nil {
		return ci.FieldErrorf(ci.NotFound, "name", "tenant %s has no %s", o.ID.Tenant, o.ID)
	}
	x.removeSecret(s)
	x.record(ci.AuditEntry{Tenant: o.ID.Tenant, Before: describeSecret(s)}, false)
	return nil
}

// PruneSecrets deletes the retired versions that nothing needs any more; see
// View.UnusedSecrets.
type PruneSecrets struct{}

// Name returns "secret.prune".
func (*PruneSecrets) Name() string { return "secret.prune" }

func (*PruneSecrets) apply(x *tx) error {
	for _, s := range (&View{t: *x.t}).UnusedSecrets(x.stamp.Cluster) {
		x.t.secretVersions.delete(keyOfSecret(s))
	}
	return nil
}

// UnusedSecrets returns the retired versions that can be deleted at the given
// time. A version stays while an attempt that may have received it is live,
// because a restarted agent needs the same value to mask output. A signing
// key also stays until the tokens that it signed have expired, and a version
// that a deployment has pinned stays for rollbacks and for its backups' restore commands.
func (v *View) UnusedSecrets(now ci.ClusterTime) (unused []*ci.Secret) {
	var oldest map[ci.TenantID]ci.ClusterTime
	v.t.secretVersions.scan(func(_ secretKey, s *ci.Secret) bool {
		if s.Retired == 0 || s.ID.Kind == ci.SecretSigningKey && now.Sub(s.Retired) < ci.MaxIDTokenTTL+time.Minute {
			return true
		}
		version := secretVersionKey(s.ID, s.Version)
		if v.t.deployments.indexes[deploymentsBySecret].has(version) || v.t.transfers.indexes[transfersBySecret].has(version) {
			return true
		}
		if oldest == nil {
			oldest = v.oldestAssignments()
		}
		if at, live := oldest[s.ID.Tenant]; !live || at >= s.Retired {
			unused = append(unused, s)
		}
		return true
	})
	return unused
}

// oldestAssignments returns when each tenant's oldest live attempt was
// assigned. The empty tenant stands for the whole cluster.
func (v *View) oldestAssignments() map[ci.TenantID]ci.ClusterTime {
	oldest := map[ci.TenantID]ci.ClusterTime{}
	v.t.runs.indexes[runsLive].ascend("", func(s string) bool {
		p := split(s)
		r := v.Run(ci.RunID(p[1]))
		assigned := r.Step(p[2]).Attempt(ci.AttemptID(p[3])).AssignedAt
		for _, tenant := range []ci.TenantID{r.Tenant, ""} {
			if at, ok := oldest[tenant]; !ok || assigned < at {
				oldest[tenant] = assigned
			}
		}
		return true
	})
	return oldest
}

// SecretVersions returns the retained versions of a secret, oldest first.
func (v *View) SecretVersions(id ci.SecretID) (versions []*ci.Secret) {
	v.t.secretVersions.ascend(secretKey{ID: id}, func(k secretKey, s *ci.Secret) bool {
		if k.ID == id {
			versions = append(versions, s)
		}
		return k.ID == id
	})
	return versions
}

// Secret returns the current version of a secret, or nil.
func (v *View) Secret(id ci.SecretID) *ci.Secret { return v.SecretAt(id, endOfTime) }

// Secrets returns the current versions of a tenant's secrets of one kind, by name.
func (v *View) Secrets(tenant ci.TenantID, kind ci.SecretKind) []*ci.Secret {
	return v.SecretsAt(tenant, kind, endOfTime)
}

const endOfTime = ci.ClusterTime(1<<63 - 1)

// SecretAt returns the version that an attempt assigned at the given time
// receives, or nil: the oldest that was not retired by then. Later changes to
// the secret do not change that version.
func (v *View) SecretAt(id ci.SecretID, at ci.ClusterTime) *ci.Secret {
	for _, s := range v.SecretVersions(id) {
		if s.Retired == 0 || s.Retired > at {
			return s
		}
	}
	return nil
}

// SecretsAt is SecretAt for all of a tenant's secrets of one kind, by name.
func (v *View) SecretsAt(tenant ci.TenantID, kind ci.SecretKind, at ci.ClusterTime) (list []*ci.Secret) {
	v.t.secretVersions.ascend(secretKey{ID: ci.SecretID{Tenant: tenant, Kind: kind}}, func(k secretKey, s *ci.Secret) bool {
		if k.ID.Tenant != tenant || k.ID.Kind != kind {
			return false
		}
		if (s.Retired == 0 || s.Retired > at) && (len(list) == 0 || list[len(list)-1].ID != k.ID) {
			list = append(list, s)
		}
		return true
	})
	return list
}

func (v *View) inSomeEnvironment(tenant ci.TenantID, name string) bool {
	return slices.ContainsFunc(v.Environments(), func(e *service.Environment) bool {
		return v.Secret(ci.SecretID{Tenant: tenant, Kind: ci.EnvironmentSecret(e.Name), Name: name}) != nil
	})
}

// UnavailableSecrets describes each credential that a step requires and that an
// attempt with the given trust level and assignment time cannot have.
func (v *View) UnavailableSecrets(r *ci.Run, s *ci.Step, trust ci.Trust, at ci.ClusterTime) (problems []string) {
	tenant := r.Tenant
	check := func(kind ci.SecretKind, name, command string) {
		id := ci.SecretID{Tenant: tenant, Kind: kind, Name: name}
		switch secret := RunSecret(v, r, id, at); {
		case trust == ci.TrustUntrusted:
			problems = append(problems, fmt.Sprintf("%s is not available to pull requests from forks or to Dependabot", id))
		case r.Try != nil && r.Try.Secret(name) == nil:
			problems = append(problems, fmt.Sprintf("a try gets %s only with --secret %s", id, name))
		case secret == nil && kind == ci.SecretValue && v.inSomeEnvironment(tenant, name):
			problems = append(problems, fmt.Sprintf("tenant %s has %s only as an environment secret, which this step does not receive: "+
				"use it in a deployment, a verification or a runs_in step", tenant, id))
		case secret == nil && kind == ci.SecretValue && v.inSomeLink(tenant, name):
			problems = append(problems, fmt.Sprintf("tenant %s has %s only for a linked repository that this run's workflow was not read from",
				tenant, id))
		case secret == nil:
			problems = append(problems, fmt.Sprintf("tenant %s has no %s: add it with `slipway %s %s`", tenant, id, command, name))
		case !trust.MayRead(secret):
			problems = append(problems, fmt.Sprintf("%s is available only to runs of a protected ref", id))
		default:
			if why := v.withheld(r, id); why != "" {
				problems = append(problems, why)
			}
		}
	}
	for _, ref := range s.AllSecrets() {
		if !ref.Optional {
			check(v.StepSecret(r, ref.Name, at).Kind, ref.Name, "secret set")
		}
	}
	for _, name := range s.RegistryAuth {
		check(ci.SecretRegistry, name, "credential set registry")
	}
	if len(s.IDTokens) > 0 && trust == ci.TrustUntrusted {
		problems = append(problems, "ID tokens are not available to pull requests from forks or to Dependabot")
	}
	if len(s.IDTokens) > 0 && r.Try != nil {
		problems = append(problems, "ID tokens are not available to a try")
	}
	return problems
}

// MissingSecrets returns the sorted names of the optional secrets that an attempt cannot have if it is assigned at a given time.
// The attempt records them, so that a secret that is set later changes neither it nor the keys of its results.
func MissingSecrets(v *View, r *ci.Run, s *ci.Step, at ci.ClusterTime) (names []string) {
	for _, ref := range s.AllSecrets() {
		if !ref.Optional {
			continue
		}
		required := &ci.Step{Secrets: []ci.SecretRef{{Name: ref.Name}}}
		if len(v.UnavailableSecrets(r, required, r.Trust, at)) > 0 {
			names = append(names, ref.Name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
