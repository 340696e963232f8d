// Package logintest runs sign-in providers on loopback, and a browser without
// scripts that signs in through them.
package logintest

import (
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"strings"
	"testing"
)

// Provider holds the settings with which Slipway uses a provider.
type Provider struct {
	Issuer       string `json:"issuer"`
	ClientID     string `json:"client_id"`
	ClientSecret string `json:"client_secret"`
}

// Browser keeps cookies and follows redirects.
type Browser struct {
	t      testing.TB
	Client *http.Client
}

// Page is the response at the end of the redirects.
type Page struct {
	URL    *url.URL
	Status int
	Body   string
}

// NewBrowser returns a browser without cookies.
func NewBrowser(t testing.TB) *Browser {
	t.Helper()
	jar, err := cookiejar.New(nil)
	must(t, err)
	return &Browser{t, &http.Client{Jar: jar, Transport: &http.Transport{DisableKeepAlives: true}}}
}

// Open navigates to an address.
func (b *Browser) Open(address string) Page {
	b.t.Helper()
	return b.Do(http.MethodGet, address, "")
}

// Submit posts a form.
func (b *Browser) Submit(action string, fields url.Values) Page {
	b.t.Helper()
	return b.Do(http.MethodPost, action, fields.Encode(), "Content-Type", "application/x-www-form-urlencoded")
}

// Call calls a method such as "RunService/GetRun" as a page of the server does.
func (b *Browser) Call(server, method, body string) Page {
	b.t.Helper()
	return b.Do(http.MethodPost, server+"/slipway.v1."+method, body, "Content-Type", "application/json", "Sec-Fetch-Site", "same-origin")
}

// Do sends a request with the given header names and values.
func (b *Browser) Do(method, address, body string, header ...string) Page {
	b.t.Helper()
	req, err := http.NewRequestWithContext(b.t.Context(), method, address, strings.NewReader(body))
	must(b.t, err)
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	res, err := b.Client.Do(req)
	must(b.t, err)
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	must(b.t, err)
	return Page{res.Request.URL, res.StatusCode, string(text)}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
