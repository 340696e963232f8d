package state

import (
	"cmp"

	"github.com/slipway-ci/slipway/shared/ci"
)

func init() {
	addOp[PutForge](3)
	addOp[RemoveForge](3)
}

// MaxForges is the maximum number of forges in a cluster.
const MaxForges = 100

var forgeTable = register(tableSpec[string, *ci.Forge]{
	name: "forge", field: func(t *tables) **table[string, *ci.Forge] { return &t.forges },
	less: cmp.Less[string], key: func(f *ci.Forge) string { return f.Name },
})

// PutForge adds a forge, or replaces the credentials of the one with that name.
type PutForge struct {
	Forge ci.Forge
	// NewWebhookSecret makes the leader install the webhooks of its repositories again.
	NewWebhookSecret bool
}

// Name returns "forge.add".
func (*PutForge) Name() string { return "forge.add" }

func (o *PutForge) apply(x *tx) error {
	f := o.Forge
	if err := checkID("forge", f.Name); err != nil {
		return err
	}
	f.CreatedBy, f.CreatedAt = x.actor, x.stamp.Wall
	entry := ci.AuditEntry{After: describeForge(&f)}
	switch old, ok := x.t.forges.get(f.Name); {
	case ok && (old.Kind != f.Kind || old.URL != f.URL):
		return ci.FieldErrorf(ci.Conflict, "name", "the name %s belongs to the %s server %s: choose another name", f.Name, old.Kind, old.URL)
	case ok:
		f.CreatedBy, f.CreatedAt, entry.Before = old.CreatedBy, old.CreatedAt, describeForge(old)
	case x.t.forges.len() >= MaxForges:
		return ci.Errorf(ci.Invalid, "cannot add forge %s: the cluster has reached the limit of %d", f.Name, MaxForges)
	}
	x.t.forges.put(f.Name, &f)
	for _, old := range x.t.reposBy(reposByName, f.Name) {
		if r := *old; o.NewWebhookSecret && r.Webhook != "" {
			r.WebhookStale = true
			x.t.repos.put(r.ID, &r)
		}
	}
	if o.NewWebhookSecret {
		x.markLabelWebhooksStale(f.Name)
	}
	x.record(entry, false)
	return nil
}

func describeForge(f *ci.Forge) string {
	return f.Name + ": " + f.Kind + " at " + f.URL + " as " + f.Account
}

// RemoveForge removes a forge that no repository uses.
type RemoveForge struct{ Forge string }

// Name returns "forge.remove".
func (*RemoveForge) Name() string { return "forge.remove" }

func (o *RemoveForge) apply(x *tx) error {
	f, ok := x.t.forges.get(o.Forge)
	if !ok {
		return ci.FieldErrorf(ci.NotFound, "name", "there is no forge %q", o.Forge)
	}
	for _, r := range rowsOf(x.t.repos) {
		if r.Forge == f.Name {
			return ci.Errorf(ci.Conflict, "cannot remove forge %s: tenant %s has linked %s; unlink it first", f.Name, r.Tenant, r)
		}
	}
	for _, l := range ServedLabels(x.view()) {
		if l.Key.Forge == f.Name {
			return ci.Errorf(ci.Conflict, "cannot remove forge %s: tenant %s serves the %s; run `slipway actions serve rm` first", f.Name, l.Tenant, l.Key)
		}
	}
	x.t.forges.delete(f.Name)
	x.record(ci.AuditEntry{Before: describeForge(f)}, false)
	return nil
}

// Forge returns a forge, or nil.
func (v *View) Forge(name string) *ci.Forge {
	f, _ := v.t.forges.get(name)
	return f
}

// Forges returns all forges by name.
func (v *View) Forges() []*ci.Forge { return rowsOf(v.t.forges) }
