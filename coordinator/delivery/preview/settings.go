package preview

import (
	"cmp"
	"maps"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// hosts lists removed agents with their steps, and the volumes that are deleted or lose their host.
func (d *diff) hosts() {
	removed := func(id ci.AgentID) bool {
		return d.before.Removed(string(id)) == nil && d.after.Removed(string(id)) != nil
	}
	for _, a := range d.before.Agents() {
		if !removed(a.ID) {
			continue
		}
		d.add(a.Tenant, state.EffectEnds, "agent", a.Name, "its certificate is rejected; the host needs a new token to join again")
		for _, at := range d.before.AttemptsOf(a.ID) {
			d.add(d.before.Run(at.Run).Tenant, state.EffectEnds, "step", string(at.Run)+"/"+at.Step, "its attempt is marked as lost")
		}
	}
	after := map[string]*service.Volume{}
	for _, volume := range d.after.Volumes() {
		after[volume.ID] = volume
	}
	for _, old := range d.before.Volumes() {
		volume := after[old.ID]
		name := old.Key.String() + "/" + old.Name
		switch {
		case old.Deleting:
		case volume == nil || volume.Deleting:
			d.add(old.Tenant, state.EffectEnds, "volume", name, "its data is permanently deleted%s", d.unsaved(old))
		case old.Current() && !volume.Current():
			d.add(old.Tenant, state.EffectEnds, "volume", name, "it becomes a retained copy, and its service starts with an empty volume")
		case removed(old.Agent):
			d.add(old.Tenant, state.EffectBreaks, "volume", name, "its data stays on the removed host")
		}
	}
}

// unsaved says which writes to a volume are in no backup. Even a continuous one lacks the last seconds before its server has stopped.
func (d *diff) unsaved(volume *service.Volume) string {
	if !volume.Current() || volume.Key.Sandbox != "" {
		return ""
	}
	backup, until := state.DataOf(d.before).Latest(volume.Tenant, service.VolumeRef{Key: volume.Key, Name: volume.Name})
	if backup == nil {
		return ", and has no backup"
	}
	return "; writes after " + until.UTC().Format("2006-01-02 15:04:05") + " UTC are in no backup until you run `slipway volume backup`"
}

func (d *diff) environments() {
	for _, e := range d.before.Environments() {
		after := d.after.Environment(e.Name)
		if after != nil {
			for _, pool := range without(reservedPools(after), reservedPools(e)) {
				d.add("", state.EffectChanges, "pool", pool, "it is reserved for %s, and takes no more builds", e.Name)
			}
			continue
		}
		d.add("", state.EffectEnds, "environment", e.Name, "nothing can be deployed to it any more")
		for _, p := range d.before.Pipelines() {
			releases := d.before.Releases(p.Service)
			if len(releases) > 0 && slices.Contains(releases[0].File.Pipeline, e.Name) {
				d.add(p.Tenant, state.EffectBreaks, "pipeline", p.Service, "its releases stop before %s; remove that from `pipeline` in the service file", e.Name)
			}
		}
	}
	for _, domain := range without(d.before.ReservedDomains(), d.after.ReservedDomains()) {
		d.add(domain.Tenant, state.EffectEnds, "domain", domain.Domain, "it is no longer reserved for %s, so other tenants can claim its names", domain.Tenant)
	}
}

func reservedPools(e *service.Environment) []string {
	if !e.Reserved {
		return nil
	}
	return e.Pools
}

// grantUses says what each grant lets a tenant's steps do.
var grantUses = []struct{ grant, use string }{
	{ci.GrantDockerRaw, "use `docker: raw`"},
	{ci.GrantHostAccess, "access hosts outside the tenant's own pools"},
}

func (d *diff) tenants() {
	for _, t := range d.after.Tenants() {
		if !d.visible(t.ID) { // only a caller with a role in a tenant changes its settings
			continue
		}
		old := cmp.Or(d.before.Tenant(t.ID), t)
		for _, g := range grantUses {
			switch {
			case old.Granted(g.grant) == t.Granted(g.grant):
			case t.Granted(g.grant):
				d.add(t.ID, state.EffectChanges, "tenant", string(t.ID), "its steps can %s", g.use)
			default:
				d.add(t.ID, state.EffectBreaks, "tenant", string(t.ID), "its new steps can no longer %s", g.use)
			}
		}
		d.secrets(t.ID)
		for _, name := range d.before.ServiceNames(t.ID) {
			d.blocks(name)
			d.ownership(t.ID, name)
		}
	}
}

// secrets lists a tenant's deleted secrets, credentials and certificates.
func (d *diff) secrets(tenant ci.TenantID) {
	kinds := []ci.SecretKind{ci.SecretValue, ci.SecretGit, ci.SecretRegistry}
	for _, e := range d.before.Environments() {
		kinds = append(kinds, ci.EnvironmentSecret(e.Name))
	}
	secrets := state.LinkSecrets(d.before, tenant)
	for _, kind := range kinds {
		secrets = append(secrets, d.before.Secrets(tenant, kind)...)
	}
	for _, s := range secrets {
		if d.after.Secret(s.ID) == nil {
			d.add(tenant, state.EffectEnds, "secret", s.ID.Name, "tenant %s loses %s; running steps and instances keep their copy", tenant, s.ID)
		}
	}
	for _, c := range state.HTTPSOf(d.before).Certificates(tenant) {
		if state.HTTPSOf(d.after).Certificate(c.ID) == nil {
			d.add(tenant, state.EffectEnds, "certificate", c.ID.Name, "it is deleted from %s with its key", c.ID.Environment)
		}
	}
}

func (d *diff) blocks(name string) {
	for _, r := range d.before.Releases(name) {
		wasBlocked := d.before.BlockOf(r) != nil
		blocked := d.after.BlockOf(r) != nil
		switch {
		case blocked == wasBlocked:
		case blocked:
			d.add(r.Tenant, state.EffectChanges, "release", name+" "+r.Name(), "no promotion or rollback can deploy it")
		default:
			d.add(r.Tenant, state.EffectChanges, "release", name+" "+r.Name(), "it can be deployed again, also automatically by its pipeline")
		}
	}
}

func (d *diff) ownership(tenant ci.TenantID, name string) {
	for _, e := range d.after.Environments() {
		k := service.Key{Environment: e.Name, Service: name}
		before, _ := state.OwnedBy(d.before, k)
		after, _ := state.OwnedBy(d.after, k)
		for _, o := range without(before, after) {
			d.add(tenant, state.EffectEnds, "ownership", k.String(), "its gates no longer guard %s %s", o.Kind, o.Name)
		}
	}
}

// users lists the roles that users lose, including those that they have through a group.
func (d *diff) users() {
	for _, u := range d.before.Users() {
		before, _ := d.before.Rights(u.Name, d.now)
		after, _ := d.after.Rights(u.Name, d.now)
		if before.All != after.All {
			d.add("", state.EffectChanges, "user", u.Name, "the role in all tenants changes from %s to %s", before.All, cmp.Or(after.All, "none"))
		}
		for _, t := range slices.Sorted(maps.Keys(before.Tenants)) {
			if before.In(t) != after.In(t) {
				d.add(t, state.EffectChanges, "user", u.Name, "the role in tenant %s changes from %s to %s", t, before.In(t), cmp.Or(after.In(t), "none"))
			}
		}
	}
}
