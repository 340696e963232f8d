package state

import (
	"cmp"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

func init() {
	addOp[CreateSession](3)
	addOp[CreateSignInLink](3)
	addOp[ExchangeSession](3)
	addOp[EndSession](3)
}

// maxSessions bounds a user's sessions of one kind. A further personal token is
// refused; a further session of another kind replaces the oldest.
const maxSessions = 100

// The indexes of sessions.
const (
	sessionsByUser = 0
	sessionsByEnd  = 1
)

var sessionTable = register(tableSpec[string, *ci.Session]{
	name: "session", field: func(t *tables) **table[string, *ci.Session] { return &t.sessions },
	less: cmp.Less[string], key: func(s *ci.Session) string { return s.Hash },
	indexes: indexed(
		func(s *ci.Session, emit func(string)) { emit(join(s.User, s.Hash)) },
		func(s *ci.Session, emit func(string)) { emit(join(sortable(sinceEpoch(s.ExpiresAt)), s.Hash)) },
	),
	sweep: func(t *tables, _ ci.ClusterTime, limit int) {
		for _, s := range expiredKeys(t.sessions.indexes[sessionsByEnd], t.sweepTime(), 0, limit) {
			t.sessions.delete(split(s)[1])
		}
	},
})

// sinceEpoch lets wall times use the indexes that are built for cluster time.
func sinceEpoch(t time.Time) ci.ClusterTime { return ci.ClusterTime(max(t.Unix(), 0)) }

// sessionsOf returns a user's sessions of one kind, or of all if kind is empty, oldest first.
func (t *tables) sessionsOf(user string, kind ci.SessionKind) (list []*ci.Session) {
	t.sessions.indexes[sessionsByUser].ascend(user+sep, func(key string) bool {
		if s, _ := t.sessions.get(split(key)[1]); kind == "" || s.Kind == kind {
			list = append(list, s)
		}
		return true
	})
	slices.SortStableFunc(list, func(a, b *ci.Session) int { return a.CreatedAt.Compare(b.CreatedAt) })
	return list
}

// Sessions returns a user's sessions of one kind, oldest first.
func (v *View) Sessions(user string, kind ci.SessionKind) []*ci.Session {
	return v.t.sessionsOf(user, kind)
}

// Session returns the unexpired session whose secret has this hash, or nil. With the zero time, it ignores the expiry.
func (v *View) Session(hash string, now time.Time) *ci.Session {
	if s, ok := v.t.sessions.get(hash); ok && now.Before(s.ExpiresAt) && (now.IsZero() || !v.invalid(s.CreatedAt, now)) {
		return s
	}
	return nil
}

func (x *tx) checkSession(s *ci.Session, ttl time.Duration) error {
	if err := cmp.Or(checkID("session", string(s.ID)), checkID("session", s.Hash)); err != nil {
		return err
	}
	if ttl <= 0 {
		return ci.FieldErrorf(ci.Invalid, "ttl_seconds", "a session must last longer than %s", ttl)
	}
	if _, taken := x.t.sessions.get(s.Hash); taken {
		return ci.Errorf(ci.Conflict, "the code has already been used")
	}
	if s.Kind == ci.SessionPersonal && len(x.t.sessionsOf(s.User, s.Kind)) >= maxSessions {
		return ci.Errorf(ci.Conflict, "user %s has reached the limit of %d personal tokens; revoke one with `slipway user token revoke`", s.User, maxSessions)
	}
	return nil
}

func (x *tx) putSession(s ci.Session, ttl time.Duration) {
	if others := x.t.sessionsOf(s.User, s.Kind); len(others) >= maxSessions {
		x.t.sessions.delete(others[0].Hash)
	}
	s.CreatedAt, s.ExpiresAt = x.stamp.Wall, x.stamp.Wall.Add(ttl)
	x.t.sessions.put(s.Hash, &s)
}

func (x *tx) endSessions(user string) {
	for _, s := range x.t.sessionsOf(user, "") {
		x.t.sessions.delete(s.Hash)
	}
}

func describeSession(s *ci.Session) string {
	text := string(s.Kind) + " " + string(s.ID) + " of user " + s.User
	if s.Name != "" {
		text += " (" + s.Name + ")"
	}
	return text
}

// CreateSession adds a personal token, or the approval of a CLI login.
type CreateSession struct {
	Session ci.Session
	TTL     time.Duration
}

// Name returns "session.create".
func (*CreateSession) Name() string { return "session.create" }

func (o *CreateSession) apply(x *tx) error {
	s := o.Session
	if _, err := x.t.activeUser(s.User); err != nil {
		return err
	}
	if old, ok := x.t.sessions.get(s.Hash); ok && old.User == s.User && old.Kind == s.Kind {
		return nil
	}
	if err := x.checkSession(&s, o.TTL); err != nil {
		return err
	}
	x.putSession(s, o.TTL)
	x.record(ci.AuditEntry{After: describeSession(&s)}, false)
	return nil
}

// CreateSignInLink adds a one-time link for a local user, and the user if necessary.
type CreateSignInLink struct {
	Link         ci.Session
	TTL          time.Duration
	ClusterAdmin bool // also binds the admin role in all tenants
}

// Name returns "user.sign_in_link".
func (*CreateSignInLink) Name() string { return "user.sign_in_link" }

func (o *CreateSignInLink) apply(x *tx) error {
	link := o.Link
	link.Kind = ci.SessionLink
	u, known := x.t.users.get(link.User)
	var err error
	switch {
	case !known:
		_, err = x.t.freeUserName(link.User)
	case u.Provider != ci.LocalProvider:
		err = ci.FieldErrorf(ci.Conflict, "user", "user %s signs in through %s; links are for local users, so choose another name", u.Name, u.Provider)
	default:
		_, err = x.t.activeUser(link.User)
	}
	if err = cmp.Or(err, x.checkSession(&link, o.TTL)); err != nil {
		return err
	}
	if !known {
		x.t.users.put(link.User, &ci.User{
			Name: link.User, Provider: ci.LocalProvider, Issuer: ci.LocalProvider, Subject: link.User, CreatedAt: x.stamp.Wall,
		})
	}
	if o.ClusterAdmin {
		x.bind(ci.RoleBinding{User: link.User, Role: ci.RoleAdmin})
	}
	x.putSession(link, o.TTL)
	x.record(ci.AuditEntry{After: describeSession(&link)}, false)
	return nil
}

// ExchangeSession consumes a link for a browser session, or an approval for a
// personal token.
type ExchangeSession struct {
	From    string     // hash
	Session ci.Session // its user is that of the consumed session
	TTL     time.Duration
}

// Name returns "session.exchange".
func (*ExchangeSession) Name() string { return "session.exchange" }

var exchanges = map[ci.SessionKind]ci.SessionKind{ci.SessionLink: ci.SessionBrowser, ci.SessionApproval: ci.SessionPersonal}

func (o *ExchangeSession) apply(x *tx) error {
	s := o.Session
	from := (&View{t: *x.t}).Session(o.From, x.stamp.Wall)
	if from == nil || s.Kind == "" || exchanges[from.Kind] != s.Kind {
		return ci.Errorf(ci.NotFound, "the code has expired or has already been used")
	}
	s.User = from.User
	old, err := x.t.activeUser(s.User)
	if err = cmp.Or(err, x.checkSession(&s, o.TTL)); err != nil {
		return err
	}
	x.t.sessions.delete(from.Hash)
	x.putSession(s, o.TTL)
	action := "session.create"
	if from.Kind == ci.SessionLink {
		u := *old
		u.SignedInAt, action = x.stamp.Wall, "user.sign_in"
		x.t.users.put(u.Name, &u)
	}
	x.recordAs(s.User, ci.AuditEntry{Action: action, Before: describeSession(from), After: describeSession(&s)})
	return nil
}

// EndSession deletes a session or a personal token.
type EndSession struct{ Hash string }

// Name returns "session.end".
func (*EndSession) Name() string { return "session.end" }

func (o *EndSession) apply(x *tx) error {
	if s, ok := x.t.sessions.get(o.Hash); ok {
		x.t.sessions.delete(o.Hash)
		x.record(ci.AuditEntry{Before: describeSession(s)}, false)
	}
	return nil
}
