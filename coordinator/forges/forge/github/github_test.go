package github_test

import (
	"errors"
	"net/http"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/github"
)

func open(t testing.TB, cfg forge.Config) forge.Hosted {
	t.Helper()
	f, err := github.NewWithSmallPages(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func TestAPIURL(t *testing.T) {
	for web, want := range map[string]string{
		"":                            "https://api.github.com/",
		"https://GitHub.com/":         "https://api.github.com/",
		"https://acme.ghe.com":        "https://api.acme.ghe.com/",
		"https://github.example.com/": "https://github.example.com/api/v3/",
	} {
		if got := github.APIURL(open(t, forge.Config{URL: web, Token: "token"})); got != want {
			t.Errorf("API of %q = %q, want %q", web, got, want)
		}
	}
}

func TestRefusesConfiguration(t *testing.T) {
	for name, cfg := range map[string]forge.Config{
		"no credentials":  {},
		"both":            {Token: "hunter2", AppID: 1, AppKey: "hunter2"},
		"no key":          {AppID: 1},
		"malformed key":   {AppID: 1, AppKey: "hunter2"},
		"no scheme":       {Token: "token", URL: "github.example.com"},
		"password in URL": {Token: "token", URL: "https://user:hunter2@github.example.com"},
		"malformed CA":    {Token: "token", CACert: "text"},
	} {
		if _, err := github.New(cfg); !errors.Is(err, forge.ErrInvalid) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

// The secret, body and signature are the example in GitHub's documentation, whose
// body is not JSON.
func TestSignatureComesBeforeParsing(t *testing.T) {
	f := open(t, forge.Config{Token: "token"})
	header := http.Header{"X-Hub-Signature-256": {"sha256=757107ea0eb2509fc211221cce984b8a37570b6d7586c22c46f4379c8b043e17"}}
	if _, err := f.ParseWebhook(header, []byte("Hello, World!"), "It's a Secret to Everybody"); !errors.Is(err, forge.ErrInvalid) {
		t.Errorf("with the secret: %v", err)
	}
	if _, err := f.ParseWebhook(header, []byte("Hello, World!"), "another"); !errors.Is(err, forge.ErrSignature) {
		t.Errorf("with another secret: %v", err)
	}
	header.Set("X-Hub-Signature-256", "sha256="+forgetest.Signature([]byte("{}"), ""))
	if _, err := f.ParseWebhook(header, []byte("{}"), ""); !errors.Is(err, forge.ErrSignature) {
		t.Errorf("without a secret: %v", err)
	}
}

func FuzzParseWebhook(f *testing.F) {
	forgetest.FuzzWebhooks(f, open(f, forge.Config{Token: "token"}), func(event, signature string) http.Header {
		return http.Header{"X-Github-Event": {event}, "X-Hub-Signature-256": {"sha256=" + signature}}
	})
}
