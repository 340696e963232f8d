package state

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

const newIssuer = "https://login.example"

// issuerWorld has the member ann, with an account on the issuer's forge, and the removed user bob.
func issuerWorld(t *testing.T) *world {
	t.Helper()
	w := signInWorld(t)
	ann := w.signIn("1", "ann")
	ann.User.Accounts = []ci.ForgeAccount{{URL: issuer, ID: "1", Login: "ann"}}
	w.must(ann)
	w.must(bind("shop", "ann", ci.RoleMember))
	w.must(w.signIn("2", "bob"))
	w.must(&RemoveUser{User: "bob"})
	return w
}

func (w *world) setIssuer(name, url, existingUsers string) error {
	w.t.Helper()
	op, err := w.s.View().PlanProvider(ci.Provider{Name: name, URL: url, Forge: true}, existingUsers)
	if err != nil {
		return err
	}
	return w.try(op)
}

func (w *world) signInAt(url, subject, name string) *SignIn {
	op := w.signIn(subject, name)
	op.User.Issuer = url
	return op
}

func TestNewIssuerReadmitsNoRemovedUser(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		before   []Op
		provider string
	}{
		"changed in place":        {nil, "sso"},
		"removed and added again": {[]Op{&RemoveProvider{Provider: "sso"}}, "sso"},
		"renamed earlier":         {[]Op{&RemoveProvider{Provider: "sso"}, &SetProvider{Provider: ci.Provider{Name: "corp", URL: issuer}}}, "corp"},
		"changed by a release":    {[]Op{&SetProvider{Provider: ci.Provider{Name: "sso", URL: "https://unused.example"}}}, "sso"},
	} {
		t.Run(name, func(t *testing.T) {
			w := issuerWorld(t)
			for _, op := range c.before {
				w.must(op)
			}
			err := w.setIssuer(c.provider, newIssuer, "")
			if ci.KindOf(err) != ci.Conflict || !strings.Contains(err.Error(), "has users at "+issuer) {
				t.Fatalf("without a decision: %v", err)
			}
			for range 2 {
				err = w.setIssuer(c.provider, newIssuer, sameUsers)
				if err != nil {
					t.Fatal(err)
				}
			}
			w.refused(w.signInAt(newIssuer, "2", "bob"), ci.Conflict, "was removed")
			ann := w.signInAt(newIssuer, "1", "ann")
			ann.User.Provider = c.provider
			w.must(ann)
			v := w.s.View()
			if len(v.Users()) != 2 || w.roleOf("ann", "shop") != ci.RoleMember {
				t.Errorf("%d users, and ann is %q in shop", len(v.Users()), w.roleOf("ann", "shop"))
			}
			if v.UserByAccount(issuer, "1") == nil || v.UserByAccount(newIssuer, "1") == nil {
				t.Errorf("ann's accounts are %v", v.User("ann").Accounts)
			}
		})
	}
}

func TestNewIssuerWithDifferentUsers(t *testing.T) {
	t.Parallel()
	w := issuerWorld(t)
	err := w.setIssuer("sso", newIssuer, differentUsers)
	if err != nil {
		t.Fatal(err)
	}
	w.must(w.signInAt(newIssuer, "1", "ann"))
	if u := w.s.View().UserBySubject(newIssuer, "1"); u.Name != "ann-2" || w.roleOf("ann-2", "shop") != "" || w.roleOf("ann", "shop") != "" {
		t.Errorf("the account with ann's subject is %+v, or one of the two has a role", u)
	}

	// Back at the first issuer, the removed ann-2 would be the active ann.
	w.must(&RemoveUser{User: "ann-2"})
	err = w.setIssuer("sso", issuer, sameUsers)
	if ci.KindOf(err) != ci.Conflict || !strings.Contains(err.Error(), "slipway user rm ann`") {
		t.Errorf("a removed user with an active twin: %v", err)
	}
}

func TestUsersCanFollowTheirIssuerLater(t *testing.T) {
	t.Parallel()
	w := issuerWorld(t)
	for _, answer := range []string{differentUsers, sameUsers} {
		err := w.setIssuer("sso", newIssuer, answer)
		if err != nil {
			t.Fatal(err)
		}
	}
	if u := w.s.View().UserBySubject(newIssuer, "2"); u == nil || u.Removed == nil {
		t.Errorf("the removed user is %+v at the new issuer", u)
	}
}

func TestProviderChangesThatNeedNoDecision(t *testing.T) {
	t.Parallel()
	removed := &RemoveProvider{Provider: "sso"}
	for name, c := range map[string]struct {
		before        []Op
		provider, url string
	}{
		"same issuer":             {nil, "sso", issuer},
		"added again as it was":   {[]Op{removed}, "sso", issuer},
		"a further provider":      {nil, "other", newIssuer},
		"provider without users":  {[]Op{&SetProvider{Provider: ci.Provider{Name: "other", URL: "https://typo.example"}}}, "other", newIssuer},
		"users of another's name": {[]Op{removed, &SetProvider{Provider: ci.Provider{Name: "corp", URL: issuer}}}, "sso", newIssuer},
	} {
		t.Run(name, func(t *testing.T) {
			w := issuerWorld(t)
			for _, op := range c.before {
				w.must(op)
			}
			for _, answer := range []string{"", sameUsers} {
				op, err := w.s.View().PlanProvider(ci.Provider{Name: c.provider, URL: c.url}, answer)
				if err != nil || op.ExistingUsers != "" {
					t.Errorf("with %q: %+v, %v", answer, op, err)
				}
			}
			err := w.setIssuer(c.provider, c.url, "yes")
			if ci.KindOf(err) != ci.Invalid {
				t.Errorf("an unknown answer: %v", err)
			}
		})
	}
}
