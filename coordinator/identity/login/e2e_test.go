//go:build e2e

package login

import (
	"encoding/base64"
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/identity/login/logintest"
	"github.com/slipway-ci/slipway/shared/ci"
)

// A real provider's code and ID token count only with the verifier and the nonce
// of the sign-in that requested them.
func TestE2EOIDCChecksVerifierAndNonce(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.add(ci.Provider{Name: "sso", Kind: ci.ProviderOIDC}, logintest.StartOIDC(t, s.service.RedirectURL("sso")))
	origin, err := url.Parse(s.url)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		want   string
		change func(*attempt)
	}{
		{"ann", func(*attempt) {}},
		{codeProvider, func(a *attempt) { a.Nonce = "another" }},
		{codeProvider, func(a *attempt) { a.Verifier = strings.Repeat("v", 43) }},
	} {
		b := logintest.NewBrowser(t)
		form := b.Open(s.url + "/auth/login/sso")
		for _, cookie := range b.Client.Jar.Cookies(origin) {
			var a attempt
			if raw, _ := base64.RawURLEncoding.DecodeString(cookie.Value); json.Unmarshal(raw, &a) == nil {
				c.change(&a)
				raw, _ = json.Marshal(a)
				b.Client.Jar.SetCookies(origin, []*http.Cookie{{Name: cookie.Name, Value: base64.RawURLEncoding.EncodeToString(raw), Path: "/"}})
			}
		}
		s.expect(c.want, b.Submit(form.URL.String(), url.Values{"login": {"ann"}}))
	}
	b := logintest.NewBrowser(t)
	s.expect(codeDenied, b.Submit(b.Open(s.url+"/auth/login/sso").URL.String(), url.Values{"deny": {"1"}}))
}
