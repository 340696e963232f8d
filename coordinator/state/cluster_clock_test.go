package state

import (
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

const year = 365 * 24 * time.Hour

// ahead applies an op with the stamp of a leader whose clock has just jumped forward.
func (w *world) ahead(jump time.Duration, op Op) {
	w.t.Helper()
	w.index++
	stamp := w.stamp()
	stamp.Wall = stamp.Wall.Add(jump)
	stamp.Unsettled = jump
	err := w.s.Apply(w.index, Entry{Stamp: stamp, Commands: []Command{{Actor: w.actor, Op: op}}})[0]
	if err != nil {
		w.t.Fatalf("%s: %v", op.Name(), err)
	}
}

func TestFastClockDeletesAndExtendsNoAccess(t *testing.T) {
	t.Parallel()
	w := tenancyWorld(t, Level)
	signIn := func(name string) *SignIn {
		return &SignIn{
			User:    ci.User{Name: name, Provider: "sso", Issuer: "https://sso.example", Subject: name, Groups: []string{"sso:dev"}},
			Session: &ci.Session{ID: ci.TokenID(name), Hash: name}, TTL: time.Hour,
		}
	}
	w.must(&SetProvider{Provider: ci.Provider{Name: "sso", Kind: ci.ProviderOIDC, URL: "https://sso.example", ClientID: "c"}})
	w.must(&SetRoleBinding{Binding: ci.RoleBinding{Tenant: "shop", Group: "sso:dev", Role: ci.RoleMember}})
	w.must(signIn("before"))
	w.ahead(year, signIn("during"))
	w.must(&Tick{})

	v, now := w.s.View(), w.stamp().Wall
	for name, valid := range map[string]bool{"before": true, "during": false} {
		rights, _ := v.Rights(name, now)
		if (v.Session(name, now) != nil) != valid || (rights.In("shop") == ci.RoleMember) != valid {
			t.Errorf("the sign-in %s the jump gives the session %v and the role %q", name, v.Session(name, now), rights.In("shop"))
		}
	}
}

func TestFastClockDelaysNoCertificate(t *testing.T) {
	t.Parallel()
	w := tenancyWorld(t, Level)
	w.must(&SetACME{ACME: testAccount()})
	w.ships("shop", "prod/a", automatic("a.test"))
	order := &StartCertificateOrder{ID: CertificateID{Tenant: "shop", Environment: "prod", Name: "a.test"}}
	for range HourlyOrders {
		w.ahead(year, order)
		w.ahead(year, &FinishCertificateOrder{ID: order.ID, Error: "the CA's certificate has expired"})
		w.ahead(year, &RetryCertificate{ID: order.ID})
	}
	w.must(order)
	w.fails(order, ci.Conflict) // the backoff still applies
}

func TestClockStepWakesEveryLoop(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.s.TrackClock(time.Second)
	w.must(&Tick{})
	watcher := w.s.Watch()
	defer watcher.Close()
	watcher.Changed()
	w.must(&Tick{})
	if watcher.Changed().All {
		t.Error("a tick has changed everything")
	}
	w.ahead(year, &Tick{})
	if !watcher.Changed().All {
		t.Error("no loop learns of the step")
	}
}
