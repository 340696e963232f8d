package spec

import (
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/service"
)

func TestHostsAndTLSMergePerEnvironment(t *testing.T) {
	t.Parallel()
	file, problems := ParseService([]byte(`
service: shop
build: .
deploy: { port: 80, tls: auto }
environments:
  prod: { hosts: [Shop.Example.com., example.com/Shop/, "*.shop.example.com", shop.example.com/] }
  beta: { tls: { redirect: false } }
  own: { tls: provided }
  plain: { tls: none }
  inner: { public: false }
  sandbox: { from: pull_request }
`), Options{})
	if file == nil {
		t.Fatal(problems)
	}
	prod := file.For("prod").Config
	if !slices.Equal(prod.Hosts, []string{"shop.example.com"}) ||
		!slices.Equal(prod.HostPatterns, []string{"example.com/Shop", "*.shop.example.com"}) {
		t.Errorf("got %q and %q", prod.Hosts, prod.HostPatterns)
	}
	for environment, want := range map[string]string{
		"prod": "auto", "beta": "auto, without redirect", "own": "provided", "plain": "", "inner": "", "sandbox": "provided",
	} {
		if got := file.For(environment).Config.TLS.String(); got != want {
			t.Errorf("%s has tls %q, want %q", environment, got, want)
		}
	}
}

var refusedHosts = map[string]string{
	`hosts: "*.com"`:                    "not a wildcard",
	`hosts: "a.*.example.com"`:          "not a wildcard",
	`hosts: "*shop.example.com"`:        "not a wildcard",
	`hosts: "example.com:80/shop"`:      "not a host name",
	`hosts: /shop`:                      "not a host name",
	`hosts: "example.com/shop/*"`:       "cannot have a wildcard",
	`hosts: example.com/a/../b`:         "cannot route by the path",
	`hosts: example.com//a`:             "cannot route by the path",
	`hosts: "example.com/a%2Fb"`:        "cannot route by the path",
	`hosts: "example.com/a?b"`:          "cannot route by the path",
	`hosts: example.com/.slipway/a`:     "reserved",
	`tls: true`:                         "auto",
	`tls: [auto]`:                       "tls",
	`tls: { redirect: true }`:           "source of certificates",
	`tls: { cert: a.pem }`:              "slipway certificate add",
	`tls: auto, protocol: tcp`:          "public HTTP service",
	`tls: auto, public: false`:          "public HTTP service",
	`hosts: a.example/b, protocol: tcp`: "cannot have host names",
}

func TestHostsAndTLSErrors(t *testing.T) {
	t.Parallel()
	for text, want := range refusedHosts {
		file, problems := ParseService([]byte("{service: api, deploy: {port: 80, "+text+"}}"), Options{})
		if file != nil || !strings.Contains(problems.Errors().Error(), want) {
			t.Errorf("%s: got %v, want %q", text, problems, want)
		}
	}
}

// An accepted entry is canonical, because the state compares claims as text.
func FuzzHostEntry(f *testing.F) {
	f.Add(`hosts: "*.Example.com./a/"`)
	for text := range refusedHosts {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		file, _ := ParseService([]byte("{service: api, deploy: {port: 80, "+text+"}}"), Options{})
		if file == nil {
			return
		}
		for _, entry := range file.Default.Config.AllHosts() {
			host, path := service.SplitHost(entry)
			if !hostName.MatchString(strings.TrimPrefix(host, "*.")) || strings.Contains(path+"/", "//") || strings.Contains(path+"/", "/../") {
				t.Errorf("accepted %q", entry)
			}
		}
	})
}
