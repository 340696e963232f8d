package secrets

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/slipway-ci/slipway/shared/actions/jobendpoint"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestJobSecrets(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.set(ci.SecretInput{Name: "npm_Token", Value: []byte("first")})
	c.set(ci.SecretInput{Name: "UNUSED", Value: []byte("unused")})
	c.set(ci.SecretInput{Name: "PROD", Value: []byte("prod"), Protected: new(true)})
	c.set(ci.SecretInput{Tenant: "bank", Name: "OTHER", Value: []byte("other")})
	c.set(ci.SecretInput{Name: "git", Git: &ci.GitCredential{URL: "https://git.test", Password: "git"}})
	job := func(trust ci.Trust, names string) ci.RunID {
		step := ci.Step{Actions: &ci.ActionsStep{Secrets: strings.Fields(names)}}
		if step.ReceivesSecrets() != (names != "") {
			t.Errorf("ReceivesSecrets is wrong for %q", names)
		}
		return c.start(ci.Run{Trust: trust}, step)
	}
	for _, test := range []struct {
		trust       ci.Trust
		names, want string
	}{
		{ci.TrustProtected, "NPM_TOKEN PROD OTHER MISSING", "PROD npm_Token"},
		{ci.TrustProtected, "*", "PROD UNUSED npm_Token"},
		{ci.TrustProtected, "", ""},
		{ci.TrustMember, "NPM_TOKEN PROD", "npm_Token"},
		{ci.TrustMember, "*", "UNUSED npm_Token"},
		{ci.TrustUntrusted, "NPM_TOKEN *", ""},
	} {
		if got := slices.Sorted(maps.Keys(c.mustRelease(job(test.trust, test.names)).Secrets)); strings.Join(got, " ") != test.want {
			t.Errorf("%s job with %q: got %v, want %s", test.trust, test.names, got, test.want)
		}
	}
	run := job(ci.TrustMember, "*")
	c.set(ci.SecretInput{Name: "npm_Token", Value: []byte("second")})
	if got := c.mustRelease(run).Secrets["npm_Token"]; string(got) != "first" {
		t.Errorf("a restarted agent would mask %q", got)
	}
}

func TestJobIDTokens(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	issue := func(trust ci.Trust, permission, audience string) (string, error) {
		run := ci.Run{Trust: trust, Source: ci.Source{Repo: "https://git.test/acme/api.git", Ref: "refs/heads/main"}}
		id := c.start(run, ci.Step{Actions: &ci.ActionsStep{Permissions: map[string]string{"id-token": permission}}})
		r := c.store.View().Run(id)
		return c.issuer().IssueToJob(t.Context(), r, &r.Workflow.Steps[0], r.Steps[0].Last(), audience)
	}
	for trust, permission := range map[ci.Trust]string{ci.TrustUntrusted: "write", ci.TrustProtected: "read", ci.TrustMember: ""} {
		if _, err := issue(trust, permission, ""); ci.KindOf(err) != ci.Forbidden {
			t.Errorf("%s job with id-token: %q: %v", trust, permission, err)
		}
	}
	for audience, want := range map[string]string{"": "https://ci.example.com", "sts.amazonaws.com": "sts.amazonaws.com"} {
		raw, err := issue(ci.TrustProtected, "write", audience)
		if err != nil {
			t.Fatal(err)
		}
		keys, _ := c.issuer().publicKeys()
		var got jwt.Claims
		token, err := jwt.ParseSigned(raw, []jose.SignatureAlgorithm{jose.RS256})
		if err == nil {
			err = token.Claims(keys, &got)
		}
		if err == nil {
			err = got.Validate(jwt.Expected{
				Issuer: "https://ci.example.com", AnyAudience: jwt.Audience{want}, Time: time.Now(),
				Subject: "tenant:shop:trust:protected:repo:git.test/acme/api:ref:refs/heads/main",
			})
		}
		if err != nil || got.Expiry.Time().Sub(got.IssuedAt.Time()) != jobTokenTTL {
			t.Errorf("%+v: %v", got, err)
		}
		if masked := jobendpoint.MaskIDTokens(`{"value":"` + raw + `"}`); masked != `{"value":"***"}` {
			t.Errorf("a log would show %s", masked)
		}
	}
}
