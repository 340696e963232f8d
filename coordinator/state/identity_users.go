package state

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

func init() {
	addOp[SignIn](3)
	addOp[LinkAccount](3)
	addOp[RemoveUser](3)
	addOp[ReinstateUser](3)
}

// maxUsers bounds the users, including removed ones.
const maxUsers = 100_000

// The indexes of users.
const (
	usersBySubject = 0
	usersByAccount = 1
)

// The fields of errors that a sign-in page explains to the user.
const (
	FieldUserRemoved   = "user_removed"
	FieldAccountLinked = "account_linked"
)

var userTable = register(tableSpec[string, *ci.User]{
	name: "user", field: func(t *tables) **table[string, *ci.User] { return &t.users },
	less: cmp.Less[string], key: func(u *ci.User) string { return u.Name },
	indexes: indexed(
		func(u *ci.User, emit func(string)) { emit(join(quoted(u.Issuer, u.Subject), u.Name)) },
		func(u *ci.User, emit func(string)) {
			for _, a := range u.Accounts {
				emit(join(quoted(a.URL, a.ID), u.Name))
			}
		},
	),
})

// quoted makes an index key from two texts that may contain any byte.
func quoted(a, b string) string { return strconv.Quote(a) + strconv.Quote(b) }

func (t *tables) userBy(index int, a, b string) (u *ci.User) {
	t.users.indexes[index].ascend(quoted(a, b)+sep, func(s string) bool {
		u, _ = t.users.get(split(s)[1])
		return false
	})
	return u
}

// activeUser returns a user who exists and has not been removed.
func (t *tables) activeUser(name string) (*ci.User, error) {
	u, ok := t.users.get(name)
	switch {
	case !ok:
		return nil, ci.FieldErrorf(ci.NotFound, "user", "there is no user %q; a user exists after their first sign-in, and `slipway whoami` shows their name", name)
	case u.Removed != nil:
		return nil, ci.FieldErrorf(ci.Conflict, FieldUserRemoved, "user %s was removed; an administrator can run `slipway user reinstate %s`", name, name)
	}
	return u, nil
}

// User returns a user, who may have been removed, or nil.
func (v *View) User(name string) *ci.User {
	u, _ := v.t.users.get(name)
	return u
}

// UserBySubject returns the user with an issuer and a subject, or nil.
func (v *View) UserBySubject(issuer, subject string) *ci.User {
	return v.t.userBy(usersBySubject, issuer, subject)
}

// UserByAccount returns the user who has linked a forge account, or nil.
func (v *View) UserByAccount(forgeURL, accountID string) *ci.User {
	return v.t.userBy(usersByAccount, forgeURL, accountID)
}

// Users returns all users by name.
func (v *View) Users() []*ci.User { return rowsOf(v.t.users) }

func rowsOf[K, V any](t *table[K, V]) []V {
	rows := make([]V, 0, t.len())
	t.scan(func(_ K, row V) bool { rows = append(rows, row); return true })
	return rows
}

// SignIn records what a provider reported about a user, and starts a browser session.
type SignIn struct {
	// User.Name is a suggestion for a new user; a known user keeps their name.
	User ci.User
	// Session is nil if the provider's allowed groups exclude the user. The op then
	// only updates a known user's groups, which ends that user's access.
	Session *ci.Session
	TTL     time.Duration
}

// Name returns "user.sign_in".
func (*SignIn) Name() string { return "user.sign_in" }

func (o *SignIn) apply(x *tx) error {
	u := o.User
	u.CreatedAt, u.SignedInAt, u.Accounts, u.Removed = x.stamp.Wall, x.stamp.Wall, nil, nil
	old := x.t.userBy(usersBySubject, u.Issuer, u.Subject)
	var err error
	switch {
	case old != nil:
		u.Name, u.CreatedAt, u.Accounts = old.Name, old.CreatedAt, old.Accounts
		_, err = x.t.activeUser(u.Name)
	case o.Session == nil:
		return nil
	default:
		u.Name, err = x.t.freeUserName(u.Name)
	}
	if err == nil && o.Session != nil {
		err = x.checkSession(o.Session, o.TTL)
	}
	if err != nil {
		return err
	}
	for _, a := range o.User.Accounts {
		if other := x.t.userBy(usersByAccount, a.URL, a.ID); other == nil || other.Name == u.Name {
			u.Accounts = withAccount(u.Accounts, a)
		}
	}
	x.t.users.put(u.Name, &u)
	if o.Session == nil {
		x.endSessions(u.Name)
		x.recordAs(u.Name, ci.AuditEntry{Action: "user.sign_in_refused", Reason: "not in an allowed group of provider " + u.Provider})
		return nil
	}
	s := *o.Session
	s.User, s.Kind = u.Name, ci.SessionBrowser
	x.putSession(s, o.TTL)
	x.recordAs(u.Name, ci.AuditEntry{After: "session " + string(s.ID) + " through " + u.Provider})
	return nil
}

// recordAs audits a command whose proposer could not know the acting user.
func (x *tx) recordAs(user string, e ci.AuditEntry) {
	proposer := x.actor
	x.actor = ci.Actor{Kind: ci.ActorUser, Name: user}
	x.record(e, true)
	x.actor = proposer
}

// freeUserName returns want, or want with the lowest numeric suffix that no user has.
func (t *tables) freeUserName(want string) (string, error) {
	if err := checkID("user", want); err != nil {
		return "", err
	}
	if t.users.len() >= maxUsers {
		return "", ci.Errorf(ci.Exhausted, "cannot add user %s: the cluster has reached the limit of %d users", want, maxUsers)
	}
	name := want
	for n := 2; ; n++ {
		if _, taken := t.users.get(name); !taken {
			return name, nil
		}
		name = want + "-" + strconv.Itoa(n)
	}
}

// withAccount replaces the account on the same forge, if there is one.
func withAccount(accounts []ci.ForgeAccount, a ci.ForgeAccount) []ci.ForgeAccount {
	out := append(slices.DeleteFunc(slices.Clone(accounts), func(o ci.ForgeAccount) bool { return o.URL == a.URL }), a)
	slices.SortFunc(out, func(a, b ci.ForgeAccount) int { return strings.Compare(a.URL, b.URL) })
	return out
}

// LinkAccount links a forge account to a user. An account belongs to at most one user.
type LinkAccount struct {
	User    string
	Account ci.ForgeAccount
}

// Name returns "user.link_account".
func (*LinkAccount) Name() string { return "user.link_account" }

func (o *LinkAccount) apply(x *tx) error {
	old, err := x.t.activeUser(o.User)
	if err != nil {
		return err
	}
	if other := x.t.userBy(usersByAccount, o.Account.URL, o.Account.ID); other != nil && other.Name != o.User {
		return ci.FieldErrorf(ci.Conflict, FieldAccountLinked, "account %s on %s is linked to another user", o.Account.Login, o.Account.URL)
	}
	u := *old
	u.Accounts = withAccount(u.Accounts, o.Account)
	x.t.users.put(u.Name, &u)
	x.record(ci.AuditEntry{After: o.Account.Login + " on " + o.Account.URL}, false)
	return nil
}

// RemoveUser ends all access of a user. The row stays, to block the next sign-in
// and to keep the name reserved.
type RemoveUser struct {
	User string
	Note string
}

// Name returns "user.remove".
func (*RemoveUser) Name() string { return "user.remove" }

func (o *RemoveUser) apply(x *tx) error {
	if u, ok := x.t.users.get(o.User); ok && u.Removed != nil {
		return nil
	}
	u, err := x.t.activeUser(o.User)
	if err != nil {
		return err
	}
	x.endSessions(u.Name)
	for _, b := range x.t.removeUser(u, &ci.Removal{By: x.actor, Note: o.Note, At: x.stamp.Wall}) {
		x.record(ci.AuditEntry{Action: "member.remove", Tenant: b.Tenant, Before: describeBinding(b)}, false)
	}
	for _, t := range rowsOf(x.t.tokens) {
		if t.Owner == u.Name {
			x.t.tokens.delete(t.ID)
			x.record(ci.AuditEntry{Action: "token.revoke", Tenant: t.Tenant, Before: string(t.ID) + " of " + t.User + " as " + string(t.Role)}, false)
		}
	}
	for _, t := range rowsOf(x.t.joins) {
		if t.Owner == u.Name {
			x.t.joins.delete(t.ID)
			x.record(ci.AuditEntry{Action: "join.revoke", Tenant: x.t.pool(t.Pool).owner(), Before: joinText(t)}, false)
		}
	}
	x.record(ci.AuditEntry{Before: "user " + u.Name, Reason: o.Note}, false)
	return nil
}

// removeUser marks a user as removed, and deletes and returns the user's bindings.
func (t *tables) removeUser(old *ci.User, removal *ci.Removal) []*ci.RoleBinding {
	u := *old
	u.Removed, u.Groups, u.Accounts = removal, nil, nil
	t.users.put(u.Name, &u)
	bindings := t.bindingsOf(&ci.RoleBinding{User: u.Name})
	for _, b := range bindings {
		t.bindings.delete(keyOfBinding(b))
	}
	return bindings
}

// ReinstateUser lets a removed user sign in again.
type ReinstateUser struct{ User string }

// Name returns "user.reinstate".
func (*ReinstateUser) Name() string { return "user.reinstate" }

func (o *ReinstateUser) apply(x *tx) error {
	old, ok := x.t.users.get(o.User)
	if !ok || old.Removed == nil {
		_, err := x.t.activeUser(o.User)
		return err
	}
	u := *old
	u.Removed = nil
	x.t.users.put(u.Name, &u)
	x.record(ci.AuditEntry{After: "user " + u.Name}, false)
	return nil
}

// checkOwner refuses a token whose owner was removed while the command was in flight.
func (t *tables) checkOwner(owner string) error {
	if owner == "" {
		return nil
	}
	_, err := t.activeUser(owner)
	return err
}
