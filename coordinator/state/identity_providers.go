package state

import (
	"cmp"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

func init() {
	addOp[SetProvider](3)
	addOp[RemoveProvider](3)
}

var providerTable = register(tableSpec[string, *ci.Provider]{
	name: "provider", field: func(t *tables) **table[string, *ci.Provider] { return &t.providers },
	less: cmp.Less[string], key: func(p *ci.Provider) string { return p.Name },
})

// Provider returns a sign-in provider, or nil.
func (v *View) Provider(name string) *ci.Provider {
	p, _ := v.t.providers.get(name)
	return p
}

// Providers returns the sign-in providers by name.
func (v *View) Providers() []*ci.Provider { return rowsOf(v.t.providers) }

// SetProvider adds or replaces a sign-in provider.
type SetProvider struct {
	Provider ci.Provider
	// ExistingUsers says whether the provider's users at its previous issuer are the same people as those at
	// the new one. PlanProvider sets it only if there are such users.
	ExistingUsers string `json:",omitempty"`
}

// Name returns "provider.set".
func (*SetProvider) Name() string { return "provider.set" }

func (o *SetProvider) apply(x *tx) error {
	p := o.Provider
	if err := checkID("provider", p.Name); err != nil {
		return err
	}
	if p.Name == ci.LocalProvider {
		return ci.FieldErrorf(ci.Invalid, "name", "the provider name %s is reserved for users who sign in with links", p.Name)
	}
	for _, other := range rowsOf(x.t.providers) {
		if other.URL == p.URL && other.Name != p.Name {
			return ci.FieldErrorf(ci.Conflict, "url", "provider %s already signs in the users of %s", other.Name, p.URL)
		}
	}
	entry := ci.AuditEntry{After: describeProvider(&p)}
	if old, ok := x.t.providers.get(p.Name); ok {
		entry.Before = describeProvider(old)
	}
	if o.ExistingUsers != "" {
		outcome, err := x.t.moveUsers(&p, o.ExistingUsers)
		if err != nil {
			return err
		}
		entry.After += outcome
	}
	x.t.providers.put(p.Name, &p)
	x.record(entry, false)
	return nil
}

func describeProvider(p *ci.Provider) string {
	text := p.Name + ": " + string(p.Kind) + " at " + p.URL + ", client " + p.ClientID
	if len(p.AllowedGroups) > 0 {
		text += ", for " + strings.Join(p.AllowedGroups, ", ")
	}
	return text
}

// RemoveProvider removes a sign-in provider and ends the sessions of its users.
type RemoveProvider struct{ Provider string }

// Name returns "provider.remove".
func (*RemoveProvider) Name() string { return "provider.remove" }

func (o *RemoveProvider) apply(x *tx) error {
	p, ok := x.t.providers.get(o.Provider)
	if !ok {
		return ci.FieldErrorf(ci.NotFound, "name", "there is no provider %q; `slipway provider ls` lists them", o.Provider)
	}
	x.t.providers.delete(p.Name)
	x.t.users.scan(func(name string, u *ci.User) bool {
		if u.Provider == p.Name {
			x.endSessions(name)
		}
		return true
	})
	x.record(ci.AuditEntry{Before: describeProvider(p)}, false)
	return nil
}
