package state

import "github.com/slipway-ci/slipway/shared/ci"

// keepSignIn runs during a restore, with t holding the snapshot. It keeps access
// that has ended since the snapshot from returning.
//
// A new cluster that recovers from a snapshot cannot know what has ended. It takes
// users, bindings and providers from the snapshot, but no session and no token
// that a user created. usersKept reports whether the current users were kept instead.
func (t *tables) keepSignIn(now *tables, sameCluster bool) (usersKept bool) {
	replaceRows(t.sessions, now.sessions)
	replaceRows(t.invitations, newTables().invitations) // they may have been used, and are easy to repeat
	for _, token := range rowsOf(t.tokens) {
		if _, current := now.tokens.get(token.ID); token.Owner != "" && !current {
			t.tokens.delete(token.ID)
		}
	}
	if !t.precedes(now, sameCluster) {
		// The same name may stand for different people in the two states.
		replaceRows(t.sessions, newTables().sessions)
		now.users.scan(func(_ string, u *ci.User) bool {
			if old := t.userBy(usersBySubject, u.Issuer, u.Subject); old != nil && u.Removed != nil {
				t.removeUser(old, u.Removed)
			}
			return true
		})
		return false
	}
	replaceRows(t.users, now.users)
	replaceRows(t.providers, now.providers)
	replaceRows(t.templates, now.templates)
	replaceRows(t.bindings, now.bindings)
	for _, b := range rowsOf(t.bindings) {
		// Another user may create a tenant with the name of one that the restore drops.
		if _, exists := t.tenants.get(b.Tenant); !exists && b.Tenant != "" {
			t.bindings.delete(keyOfBinding(b))
		}
	}
	return true
}

// precedes reports whether now descends from t as far as users are concerned.
// User rows are never deleted, so a descendant has every one of them.
func (t *tables) precedes(now *tables, sameCluster bool) bool {
	all := sameCluster || now.users.len() > 0 || t.providers.len() == 0 || now.providers.len() > 0
	t.users.scan(func(name string, old *ci.User) bool {
		u, ok := now.users.get(name)
		all = ok && u.CreatedAt.Equal(old.CreatedAt)
		return all
	})
	return all
}

func replaceRows[K, V any](to, from *table[K, V]) {
	copyTable(to).scan(func(k K, _ V) bool { to.delete(k); return true })
	from.scan(func(k K, row V) bool { to.put(k, row); return true })
}
