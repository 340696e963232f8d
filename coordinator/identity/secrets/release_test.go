package secrets

import (
	"encoding/json"
	"errors"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"github.com/google/go-cmp/cmp"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

func wantMissing(t *testing.T, err error, text string) {
	t.Helper()
	if e, ok := errors.AsType[*ci.Error](err); !ok || e.Field != ci.FieldSecret || !strings.Contains(e.Msg, text) {
		t.Errorf("got %v, want a missing secret with %q", err, text)
	}
}

func TestReleaseFollowsTrust(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.set(ci.SecretInput{Name: "OPEN", Value: []byte("open")})
	c.set(ci.SecretInput{Name: "PROD", Value: []byte("first"), Protected: new(true)})
	c.set(ci.SecretInput{Name: "PROD", Value: []byte("prod")}) // stays protected
	c.set(ci.SecretInput{Name: "BINARY", Value: []byte("a\x00b")})
	c.set(ci.SecretInput{Tenant: "bank", Name: "OTHER", Value: []byte("other")})
	got := c.mustRelease(c.start(ci.Run{Trust: ci.TrustProtected}, uses("OPEN", "PROD")))
	if diff := cmp.Diff(map[string][]byte{"OPEN": []byte("open"), "PROD": []byte("prod")}, got.Secrets); diff != "" {
		t.Error(diff)
	}
	for _, refused := range []struct {
		trust ci.Trust
		step  ci.Step
		want  string
	}{
		{ci.TrustMember, uses("OPEN", "PROD"), "secret PROD is available only to runs of a protected ref"},
		{ci.TrustProtected, uses("OTHER"), "tenant shop has no secret OTHER"},
		{ci.TrustMember, uses("BINARY"), "zero byte"},
		{ci.TrustMember, ci.Step{RegistryAuth: []string{"OPEN"}}, "has no registry credential OPEN"},
		{ci.TrustUntrusted, uses("OPEN"), "forks"},
		{ci.TrustUntrusted, ci.Step{IDTokens: []ci.IDToken{{Env: "T"}}}, "ID tokens are not available"},
	} {
		_, err := c.release(c.start(ci.Run{Trust: refused.trust}, refused.step))
		wantMissing(t, err, refused.want)
	}
}

func TestRetryWithVariablesLosesProtection(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.set(ci.SecretInput{Name: "PROD", Value: []byte("prod"), Protected: new(true)})
	run := c.start(ci.Run{Trust: ci.TrustProtected}, uses("PROD"))
	retry := func(env map[string]string) error {
		c.finish(run)
		c.must(&state.RetryRun{Run: run, Mode: state.RetryFailed, Env: env})
		_, err := c.release(c.assign(run))
		return err
	}
	if err := retry(nil); err != nil {
		t.Fatal(err)
	}
	wantMissing(t, retry(map[string]string{"BASH_ENV": "x"}), "protected ref")
	wantMissing(t, retry(nil), "protected ref")
}

// A restarted agent must get the values that the step printed, to mask them.
func TestLiveAttemptKeepsItsVersions(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	a, b := ci.SecretID{Tenant: "shop", Kind: ci.SecretValue, Name: "A"}, ci.SecretID{Tenant: "shop", Kind: ci.SecretValue, Name: "B"}
	c.set(ci.SecretInput{Name: "A", Value: []byte("one")})
	c.set(ci.SecretInput{Name: "B", Value: []byte("bee")})
	step := uses("A", "B")
	step.IDTokens = []ci.IDToken{{Env: "T", Audience: "x", TTL: time.Hour}}
	run := c.start(ci.Run{}, step)
	first := c.mustRelease(run)

	c.set(ci.SecretInput{Name: "A", Value: []byte("two")})
	c.must(&state.RemoveSecret{ID: b})
	if _, err := c.vaults[0].Rotate(t.Context(), admin); err != nil {
		t.Fatal(err)
	}
	c.must(&state.PruneSecrets{})
	if diff := cmp.Diff(first, c.mustRelease(run)); diff != "" {
		t.Error(diff)
	}
	if got := c.mustRelease(c.start(ci.Run{}, uses("A"))); string(got.Secrets["A"]) != "two" {
		t.Errorf("a later attempt got %q", got.Secrets)
	}
	_, err := c.release(c.start(ci.Run{}, uses("B")))
	wantMissing(t, err, "no secret B")

	c.finish(run)
	c.must(&state.PruneSecrets{})
	if v := c.store.View(); len(v.SecretVersions(a)) != 1 || v.Secret(a).Version != 2 || len(v.SecretVersions(b)) != 0 {
		t.Errorf("after the attempt: %v, %v", v.SecretVersions(a), v.SecretVersions(b))
	}
}

func TestGitCredentials(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	const repo = "https://example.com/acme/api.git"
	c.set(ci.SecretInput{Name: "org", Git: &ci.GitCredential{URL: "https://example.com/acme/", Password: "org"}})
	c.set(ci.SecretInput{Name: "libs", Git: &ci.GitCredential{URL: "https://libs.example", Password: "libs"}})
	c.set(ci.SecretInput{Name: "prod", Git: &ci.GitCredential{URL: "https://prod.test", Password: "prod"}, Protected: new(true)})
	login, err := c.vaults[0].Seal(t.Context(), "shop", ci.RepoLoginPurpose("https://own.test/a"), []byte("ann:p%40ss"))
	if err != nil {
		t.Fatal(err)
	}
	source, submodules := ci.Source{Repo: repo}, ci.Checkout{Submodules: true}
	for name, test := range map[string]struct {
		run      ci.Run
		checkout ci.Checkout
		want     string
	}{
		"plain":       {ci.Run{Source: source}, ci.Checkout{}, "org for https://example.com/acme/api"},
		"no checkout": {ci.Run{Source: source}, ci.Checkout{Disabled: true}, ""},
		"submodules":  {ci.Run{Source: source}, submodules, "org for https://example.com/acme, libs for https://libs.example"},
		"protected":   {ci.Run{Source: source, Trust: ci.TrustProtected}, submodules, "org for https://example.com/acme, libs for https://libs.example, prod for https://prod.test"},
		"fork":        {ci.Run{Source: source, Trust: ci.TrustUntrusted}, submodules, "org for https://example.com/acme/api"},
		"URL login":   {ci.Run{Source: ci.Source{Repo: "https://own.test/a"}, RepoLogin: &login}, ci.Checkout{}, "p@ss for https://own.test"},
	} {
		var got []string
		for _, g := range c.mustRelease(c.start(test.run, ci.Step{Checkout: test.checkout})).Git {
			got = append(got, g.Password+" for "+g.URL)
		}
		if strings.Join(got, ", ") != test.want {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}

func TestIDTokenSubjectNamesTheRepository(t *testing.T) {
	t.Parallel()
	r := &ci.Run{Tenant: "shop", Source: ci.Source{Repo: "https://git.example:8443/acme/api.git", Ref: "refs/heads/a:b"}}
	const want = "tenant:shop:trust:protected:repo:git.example%3A8443/acme/api:ref:refs/heads/a%3Ab"
	if got := subject(r, ci.TrustProtected, ci.IDToken{RepoSubject: true}); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestIDTokenVerifiesThroughDiscovery(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	get := func(url string, into any) {
		w := httptest.NewRecorder()
		c.issuer().ServeHTTP(w, httptest.NewRequest("GET", url, nil))
		if err := json.Unmarshal(w.Body.Bytes(), into); err != nil {
			t.Fatal(err)
		}
	}
	issue := func() string {
		step := ci.Step{IDTokens: []ci.IDToken{{Env: "T", Audience: "sts.amazonaws.com", TTL: 15 * time.Minute}}}
		return c.mustRelease(c.start(ci.Run{Source: ci.Source{Ref: "refs/heads/main"}}, step)).IDTokens["T"]
	}
	before := issue()
	if _, err := c.vaults[0].Rotate(t.Context(), admin); err != nil {
		t.Fatal(err)
	}
	after := issue()
	var discovery struct {
		Issuer string
		JWKS   string `json:"jwks_uri"`
	}
	var keys jose.JSONWebKeySet
	get(DiscoveryPath, &discovery)
	get(discovery.JWKS, &keys)
	if len(keys.Keys) != 2 || !keys.Keys[0].IsPublic() {
		t.Fatalf("published keys: %+v", keys)
	}
	for _, raw := range []string{before, after} {
		var got jwt.Claims
		token, err := jwt.ParseSigned(raw, []jose.SignatureAlgorithm{jose.RS256})
		if err == nil {
			err = token.Claims(keys, &got)
		}
		if err == nil {
			err = got.Validate(jwt.Expected{
				Issuer: discovery.Issuer, AnyAudience: jwt.Audience{"sts.amazonaws.com"},
				Subject: "tenant:shop:trust:member:ref:refs/heads/main:workflow:ci%3Atrust%3Aprotected",
			})
		}
		if err != nil || got.Expiry.Time().Sub(got.IssuedAt.Time()) != 15*time.Minute {
			t.Errorf("%+v: %v", got, err)
		}
	}
}
