package logintest

import (
	"html"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge/gitea/giteatest"
)

// RegisterWithGitea creates an OAuth2 application for Slipway.
func RegisterWithGitea(t testing.TB, gitea *giteatest.Server, redirectURI string) Provider {
	t.Helper()
	p := Provider{Issuer: gitea.URL}
	app := map[string]any{"name": "Slipway", "redirect_uris": []string{redirectURI}, "confidential_client": true}
	gitea.Call(t, giteatest.SiteAdmin, "POST /user/applications/oauth2", app, &p)
	return p
}

var hiddenField = regexp.MustCompile(`<input type="hidden" name="([^"]+)" value="([^"]*)"`)

// SignInGitea opens a sign-in address that leads to Gitea, signs in there and
// authorizes the application.
func (b *Browser) SignInGitea(address, login string) Page {
	b.t.Helper()
	page := b.Open(address)
	submit := func(path string, fields url.Values) {
		for _, m := range hiddenField.FindAllStringSubmatch(page.Body, -1) {
			fields.Set(m[1], html.UnescapeString(m[2]))
		}
		page = b.Submit(page.URL.ResolveReference(&url.URL{Path: path}).String(), fields)
	}
	if page.URL.Path == "/user/login" {
		submit("/user/login", url.Values{"user_name": {login}, "password": {giteatest.Password}})
	}
	if strings.HasSuffix(page.URL.Path, "/oauth/authorize") {
		submit("/login/oauth/grant", url.Values{"granted": {"true"}})
	}
	return page
}
