package state

import (
	"fmt"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// The values of SetProvider.ExistingUsers.
const (
	sameUsers      = "same"
	differentUsers = "different"
)

// PlanProvider returns the op that saves p. Users are known by issuer and subject, so a new issuer would make
// all of them new users, including the removed ones. If the previous issuer has users, existingUsers must
// therefore say whether they are the same people. The op's apply cannot demand that, because released
// coordinators accept the op without it.
func (v *View) PlanProvider(p ci.Provider, existingUsers string) (*SetProvider, error) {
	if !slices.Contains([]string{"", sameUsers, differentUsers}, existingUsers) {
		return nil, ci.FieldErrorf(ci.Invalid, "existing_users", "cannot use %q for the existing users: use same or different", ci.Cut(existingUsers, 40))
	}
	previous := v.t.previousIssuer(&p, existingUsers)
	if previous == "" {
		return &SetProvider{Provider: p}, nil
	}
	if existingUsers == "" {
		return nil, ci.FieldErrorf(ci.Conflict, "existing_users",
			"provider %s has users at %s, who would be new users at %s, even if they were removed; "+
				"if the provider has only moved, keep them with --existing-users same; if it has other accounts, pass --existing-users different",
			p.Name, previous, p.URL)
	}
	return &SetProvider{Provider: p, ExistingUsers: existingUsers}, nil
}

// previousIssuer returns the issuer whose users p would leave behind, or "". Users outlive their provider, so
// removing it and adding it again is a change of the issuer too. The answer sameUsers also finds those that an earlier
// change has left behind.
func (t *tables) previousIssuer(p *ci.Provider, existingUsers string) string {
	if p.Name == ci.LocalProvider {
		return ""
	}
	old, exists := t.providers.get(p.Name)
	unchanged := exists && old.URL == p.URL
	if unchanged && existingUsers != sameUsers {
		return ""
	}
	if exists && !unchanged && len(t.usersOf(old.URL)) > 0 {
		return old.URL
	}
	served := map[string]bool{}
	for _, other := range rowsOf(t.providers) {
		served[other.URL] = true
	}
	var latest *ci.User
	for _, u := range rowsOf(t.users) {
		if u.Provider != p.Name || served[u.Issuer] {
			continue
		}
		if latest == nil || u.SignedInAt.After(latest.SignedInAt) {
			latest = u
		}
	}
	if latest == nil || latest.Issuer == p.URL {
		return ""
	}
	return latest.Issuer
}

// usersOf returns the users of an issuer, including removed ones.
func (t *tables) usersOf(issuer string) []*ci.User {
	return slices.DeleteFunc(rowsOf(t.users), func(u *ci.User) bool { return u.Issuer != issuer })
}

// moveUsers gives the users of p's previous issuer the new one, if they are the same people. It returns the
// outcome for the audit entry.
func (t *tables) moveUsers(p *ci.Provider, existingUsers string) (string, error) {
	previous := t.previousIssuer(p, existingUsers)
	if previous == "" {
		return "", nil
	}
	if existingUsers != sameUsers {
		return "; the users of " + previous + " are different people", nil
	}
	var moving []*ci.User
	for _, u := range t.usersOf(previous) {
		// A person who has already signed in at both issuers continues as the user of the new one.
		twin := t.userBy(usersBySubject, p.URL, u.Subject)
		if twin == nil {
			moving = append(moving, u)
			continue
		}
		if u.Removed != nil && twin.Removed == nil {
			return "", ci.FieldErrorf(ci.Conflict, "existing_users",
				"the removed user %s would sign in at %s as %s; first run `slipway user rm %[3]s`, or reinstate %[1]s", u.Name, p.URL, twin.Name)
		}
	}
	for _, old := range moving {
		u := *old
		u.Issuer = p.URL
		t.users.put(u.Name, &u)
	}
	if p.Forge {
		t.copyAccounts(strings.TrimRight(previous, "/"), strings.TrimRight(p.URL, "/"))
	}
	return fmt.Sprintf("; users moved from %s: %d", previous, len(moving)), nil
}

// copyAccounts links each account on a forge at the forge's new URL too. The old link stays, because
// repositories may still be linked through the old URL.
func (t *tables) copyAccounts(from, to string) {
	for _, old := range rowsOf(t.users) {
		i := slices.IndexFunc(old.Accounts, func(a ci.ForgeAccount) bool { return a.URL == from })
		if i < 0 || t.userBy(usersByAccount, to, old.Accounts[i].ID) != nil {
			continue
		}
		account := old.Accounts[i]
		account.URL = to
		u := *old
		u.Accounts = withAccount(u.Accounts, account)
		t.users.put(u.Name, &u)
	}
}
