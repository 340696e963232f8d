package state

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"
)

func testAccount() *ACME {
	return &ACME{Directory: "https://ca.test/dir", Account: "https://ca.test/1", Thumbprint: "thumb", WeeklyCertificates: 2}
}

func httpsOps() []Op {
	account, id := testAccount(), CertificateID{Name: "ci.test"}
	account.CoordinatorNames = []string{id.Name}
	pair := pairFor(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC), "secure.beta.localhost")
	upload := CertificateID{Tenant: "shop", Environment: "beta", Name: pair.Names[0], Uploaded: true}
	return []Op{
		&SetACME{ACME: account}, &StartCertificateOrder{ID: id}, &SetCertificateChallenge{ID: id, KeyAuthorization: "token.thumb"},
		&FinishCertificateOrder{ID: id, Error: "e"}, &RetryCertificate{ID: id},
		&FinishCertificateOrder{ID: id, Directory: account.Directory, Pair: pair}, &RemoveCertificate{ID: id},
		releaseOf("secure", "shop", "secure", automatic("secure.test")),
		&StartDeployment{ID: "secure", Key: service.ParseKey("beta/secure"), Kind: service.KindDeploy, Release: "secure"},
		&UploadCertificate{ID: upload, Pair: *pair}, &WarnCertificate{ID: upload, Fingerprint: pair.Fingerprint},
	}
}

const day90 = 90 * 24 * time.Hour

func pairFor(from time.Time, names ...string) *KeyPair {
	return &KeyPair{Fingerprint: fmt.Sprint(names, from.Unix()), Names: names, NotBefore: from, NotAfter: from.Add(day90)}
}

func hosted(entries ...string) service.Config {
	c := service.Config{Port: 80, Public: true}
	for _, entry := range entries {
		if strings.ContainsAny(entry, "*/") {
			c.HostPatterns = append(c.HostPatterns, entry)
		} else {
			c.Hosts = append(c.Hosts, entry)
		}
	}
	return c
}

func automatic(entries ...string) service.Config {
	c := hosted(entries...)
	c.TLS = &service.TLS{Auto: true, Redirect: true}
	return c
}

func (w *world) site(key, host string) service.Site {
	for _, s := range w.s.View().Route(service.ParseKey(key)).Sites {
		if s.Host == host {
			return s
		}
	}
	return service.Site{}
}

func TestOverlappingHostNames(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		held, tenant, key, claim, refusal string
	}{
		{"a.test", "shop", "prod/b", "a.test/b", ""},
		{"a.test/b", "shop", "prod/b", "a.test", ""},
		{"a.test/b", "shop", "prod/b", "a.test/b", "used by another service"},
		{"a.test", "shop", "beta/b", "a.test/b", "one tenant in one environment"},
		{"a.test", "evil", "prod/b", "a.test/b", "one tenant in one environment"},
		{"a.test/b", "evil", "prod/b", "a.test/c", "one tenant in one environment"},
		{"a.test/b", "evil", "prod/b", "a.test", "one tenant in one environment"},
		{"a.test", "evil", "prod/b", "a.tests/b", ""},
		{"*.a.test", "shop", "beta/b", "b.a.test", ""},
		{"*.a.test", "evil", "prod/b", "b.a.test", "below the wildcard"},
		{"*.a.test/x", "evil", "beta/b", "b.a.test/y", "below the wildcard"},
		{"*.a.test", "evil", "prod/b", "a.test", ""},
		{"b.a.test", "evil", "prod/b", "*.a.test", "host name of another tenant"},
		{"a.test", "evil", "prod/b", "*.prod.localhost", "assigned to the services"},
		{"a.test", "evil", "prod/b", "a.prod.localhost/b", "assigned to the services"},
		{"a.test", "evil", "prod/b", "bank.test/b", "reserved"},
		{"a.test", "evil", "prod/b", "*.bank.test", "reserved"},
	} {
		w := tenancyWorld(t, tenancyLevel)
		w.must(&ReserveDomain{Domain: "bank.test", Tenant: "bank"})
		w.ships("shop", "prod/a", hosted(c.held))
		err := w.ship(ci.TenantID(c.tenant), c.key, hosted(c.claim))
		if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("%+v: got %v", c, err)
		}
		if lost := w.s.View().LostClaims(w.s.View().Deployment(service.ParseKey("prod/a"), 1)); len(lost) > 0 {
			t.Errorf("%+v: the first service lost a name: %s", c, lost)
		}
	}
}

func TestAnOlderServiceCannotTakeASiblingsPath(t *testing.T) {
	t.Parallel()
	w := tenancyWorld(t, tenancyLevel)
	w.ships("shop", "prod/old", hosted("a.test/old"))
	w.ships("shop", "prod/new", hosted("a.test/new"))
	if err := w.ship("shop", "prod/old", hosted("a.test/old", "a.test/new")); ci.KindOf(err) != ci.Conflict {
		t.Errorf("got %v", err)
	}
}

func TestProductionDisplacesPathsButNotAWholeWildcard(t *testing.T) {
	t.Parallel()
	w := tenancyWorld(t, tenancyLevel)
	w.ships("evil", "beta/squatter", hosted("a.test/login", "*.b.test"))
	w.ships("shop", "prod/a", hosted("a.test", "a.b.test"))
	w.must(&ReserveDomain{Domain: "bank.b.test", Tenant: "bank"})
	if sites := w.s.View().Route(service.ParseKey("beta/squatter")).Sites; len(sites) != 1 ||
		sites[0].Host != "*.b.test" || !slices.Equal(sites[0].Except, []string{"bank.b.test"}) {
		t.Errorf("got %+v", sites)
	}
	if hosts := w.s.View().Route(service.ParseKey("prod/a")).Hosts; len(hosts) != 3 {
		t.Errorf("got %q", hosts)
	}
}

func TestOlderProxiesDoNotGetASplitHost(t *testing.T) {
	t.Parallel()
	w, root := tenancyWorld(t, tenancyLevel), service.ParseKey("prod/root")
	w.ships("shop", "prod/root", hosted("a.test"))
	if r := w.s.View().Route(root); len(r.Sites) > 0 {
		t.Errorf("a released file has sites: %+v", r.Sites)
	}
	incarnation := w.s.View().Agent("a1").Incarnation
	w.must(&ReportHost{Agent: "a1", Incarnation: incarnation, Report: service.Report{Host: &service.Host{Address: "h:1", Fingerprint: "f"}}})
	w.must(&SetCapabilities{ID: "a1", Incarnation: incarnation})
	if err := w.ship("shop", "prod/first", hosted("*.first.test")); err != nil {
		t.Errorf("before the agent's capabilities are recorded: %v", err)
	}
	w.must(&SetCapabilities{ID: "a1", Incarnation: incarnation, Capabilities: []ci.Capability{"environment"}})
	if err := w.ship("shop", "prod/b", hosted("a.test/b")); ci.KindOf(err) != ci.Unsupported {
		t.Errorf("with an old agent: %v", err)
	}
	w.must(&SetCapabilities{ID: "a1", Incarnation: incarnation, Capabilities: ci.Capabilities()})
	watcher := w.s.Watch()
	defer watcher.Close()
	watcher.Changed()
	w.ships("shop", "prod/b", hosted("a.test/b"))
	if slices.Contains(w.s.View().Route(root).Hosts, "a.test") || w.site("prod/root", "a.test").Host == "" ||
		!slices.Contains(watcher.Changed().Services, root) {
		t.Errorf("got %+v", w.s.View().Route(root))
	}
}

func TestAGuardedAddressNeedsItsGates(t *testing.T) {
	t.Parallel()
	w := tenancyWorld(t, tenancyLevel)
	deploy := func(name string, approvals int, entries ...string) error {
		release := releaseOf(fmt.Sprint("r", w.index), "shop", name, hosted(entries...))
		release.Release.File.Default.Approvals = &service.Approvals{Count: approvals}
		w.must(release)
		k := service.Key{Environment: "prod", Service: name}
		err := w.try(&StartDeployment{ID: release.Release.ID, Key: k, Kind: service.KindDeploy, Release: release.Release.ID})
		if err == nil {
			w.finish(k)
		}
		return err
	}
	for i, step := range []struct {
		err     error
		refused bool
	}{
		{deploy("early", 0, "a.test/early", "early.a.test"), false},
		{deploy("guarded", 1, "a.test", "*.a.test", "b.test/shop"), false},
		{deploy("side", 0, "a.test/login"), true},
		{deploy("side", 0, "login.a.test"), true},
		{deploy("side", 0, "b.test/shop/pay"), true},
		{deploy("side", 0, "b.test", "b.test/shopping"), false},
		{deploy("early", 0, "a.test/early"), true},
		{deploy("early", 0, "early.a.test"), false},
		{deploy("side", 1, "a.test/login"), false},
	} {
		if step.refused && ci.KindOf(step.err) != ci.Forbidden || !step.refused && step.err != nil {
			t.Errorf("step %d: %v", i, step.err)
		}
	}
}

func TestGatesWithoutApprovalsTrustOneRepository(t *testing.T) {
	t.Parallel()
	w := tenancyWorld(t, tenancyLevel)
	w.link("app", "shop")
	w.link("second", "shop")
	w.must(&ApplyPolicy{Policy: policy.Policy{Name: "built", Promote: &policy.Promote{BuiltHere: true}}})
	w.ships("shop", "prod/guarded", hosted("a.test"))
	w.must(&BindService{Service: "guarded", Repo: "app"})
	deploy := func(repo ci.RepoID) error {
		release := releaseOf(string(repo), "shop", string(repo), hosted("a.test/login"))
		release.Release.Repo = repo
		w.must(release)
		k := service.Key{Environment: "prod", Service: string(repo)}
		return w.try(&StartDeployment{ID: string(repo), Key: k, Kind: service.KindDeploy, Release: string(repo)})
	}
	if foreign, own := deploy("second"), deploy("app"); ci.KindOf(foreign) != ci.Forbidden || own != nil {
		t.Errorf("got %v and %v", foreign, own)
	}
}

func TestOrdersNeedANameThatTheServiceHolds(t *testing.T) {
	t.Parallel()
	w := tenancyWorld(t, tenancyLevel)
	wanted := func(tenant ci.TenantID) (names []string) {
		for _, id := range HTTPSOf(w.s.View()).Wanted(tenant, w.stamp().Wall) {
			names = append(names, id.Name)
		}
		return names
	}
	w.ships("evil", "beta/a", automatic("a.test", "b.test/x", "b.test/y", "*.c.test", "d.localhost", "ci.test"))
	if got := wanted("evil"); got != nil {
		t.Errorf("without an account: %q", got)
	}
	account := testAccount()
	account.CoordinatorNames = []string{"ci.test"}
	w.must(&SetACME{ACME: account})
	w.ships("shop", "prod/b", hosted("a.test"))
	if got := wanted("evil"); !slices.Equal(got, []string{"b.test"}) || wanted("shop") != nil {
		t.Errorf("got %q and %q", got, wanted("shop"))
	}
	w.fails(&StartCertificateOrder{ID: CertificateID{Tenant: "evil", Environment: "beta", Name: "a.test"}}, ci.Conflict)
	if w.site("beta/a", "b.test").Thumbprint != "thumb" || w.site("beta/a", "ci.test").Thumbprint != "" {
		t.Errorf("got %+v", w.s.View().Route(service.ParseKey("beta/a")).Sites)
	}
}

func TestQuotaDelaysOnlyNewCertificatesOfOneTenant(t *testing.T) {
	t.Parallel()
	w := tenancyWorld(t, tenancyLevel)
	w.must(&SetACME{ACME: testAccount()})
	w.ships("evil", "prod/a", automatic("a.test", "b.test", "c.test"))
	w.ships("shop", "prod/b", automatic("d.test"))
	order := func(tenant ci.TenantID, name string) *StartCertificateOrder {
		return &StartCertificateOrder{ID: CertificateID{Tenant: tenant, Environment: "prod", Name: name}}
	}
	issue := func(o *StartCertificateOrder) {
		t.Helper()
		w.must(o)
		w.must(&FinishCertificateOrder{ID: o.ID, Directory: testAccount().Directory, Pair: pairFor(w.stamp().Wall, o.ID.Name)})
	}
	issue(order("evil", "a.test"))
	issue(order("evil", "b.test"))
	w.fails(order("evil", "a.test"), ci.Conflict)
	w.fails(order("evil", "c.test"), ci.Conflict)
	issue(order("shop", "d.test"))
	if url := w.s.View().URL(service.ParseKey("prod/b")); url != "https://d.test" {
		t.Errorf("the URL is %s", url)
	}

	w.now += day90 * 3 / 4
	failing := order("evil", "c.test")
	for range HourlyOrders {
		w.must(failing)
		w.must(&FinishCertificateOrder{ID: failing.ID, Error: "no DNS record"})
		w.must(&RetryCertificate{ID: failing.ID})
	}
	w.fails(failing, ci.Conflict)
	issue(order("evil", "a.test"))
	w.now += time.Hour
	w.must(failing)
	w.must(&FinishCertificateOrder{ID: failing.ID, Error: "too many", RetryAfter: 24 * time.Hour})
	w.refused(&RetryCertificate{ID: failing.ID}, ci.Conflict, "the CA has limited")

	other := testAccount()
	other.Directory, other.Account = "https://other.test/dir", "https://other.test/1"
	w.must(&SetACME{ACME: other})
	w.must(failing)
	w.must(order("evil", "a.test"))
}

func TestUploadedCertificates(t *testing.T) {
	t.Parallel()
	w := tenancyWorld(t, tenancyLevel)
	w.must(&SetACME{ACME: testAccount()})
	upload := func(names ...string) *UploadCertificate {
		id := CertificateID{Tenant: "shop", Environment: "prod", Name: names[0], Uploaded: true}
		return &UploadCertificate{ID: id, Pair: *pairFor(w.stamp().Wall, names...)}
	}
	own := upload("*.a.test", "b.test")
	w.refused(own, ci.Invalid, "no public service")
	c := automatic("shop.a.test", "b.test")
	c.Notify = []ci.NotifyTarget{{}}
	w.ships("shop", "prod/shop", c)
	w.ships("shop", "beta/shop", hosted("beta.a.test"))
	w.ships("bank", "prod/bank", hosted("bank.a.test"))
	w.refused(upload("bank.a.test"), ci.Invalid, "covers none")
	w.must(own)
	w.refused(upload("*.a.test"), ci.Invalid, "does not cover b.test")
	if w.site("prod/shop", "shop.a.test").Certificate != own.Pair.Fingerprint ||
		w.site("prod/bank", "bank.a.test").Certificate != "" || w.site("beta/shop", "beta.a.test").Certificate != "" {
		t.Error("the certificate serves the wrong names")
	}

	// An automatic certificate takes over before the upload expires.
	id := CertificateID{Tenant: "shop", Environment: "prod", Name: "b.test"}
	w.fails(&StartCertificateOrder{ID: id}, ci.Conflict)
	w.now += day90 - 10*24*time.Hour
	w.must(&StartCertificateOrder{ID: id})
	w.must(&FinishCertificateOrder{ID: id, Error: "no DNS record"})
	sent := ServiceNotifications(w.s.View(), w.s.View().Service(service.ParseKey("prod/shop")))
	if w.site("prod/shop", "b.test").Certificate != own.Pair.Fingerprint || len(sent) != 1 || sent[0].Message != "no DNS record" {
		t.Errorf("after a failed order: %+v, notifications %+v", w.site("prod/shop", "b.test"), sent)
	}
	issued := pairFor(w.stamp().Wall, "b.test")
	w.must(&FinishCertificateOrder{ID: id, Pair: issued})
	if got := w.site("prod/shop", "b.test").Certificate; got != issued.Fingerprint {
		t.Errorf("got %s", got)
	}

	w.unship("prod/shop")
	w.unship("prod/bank")
	w.must(&RemoveEnvironment{Environment: "prod"})
	if left := HTTPSOf(w.s.View()).Certificates("shop"); len(left) > 0 {
		t.Errorf("%d certificates outlive their environment", len(left))
	}
}
