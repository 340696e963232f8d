package spec

import (
	"slices"
	"testing"
)

func TestPeersFromList(t *testing.T) {
	t.Parallel()
	for value, inChange := range map[string]bool{"beta": false, "[beta]": false, "[preview, beta]": true} {
		f, problems := ParseService([]byte("service: api\nbuild: .\ndeploy: {}\nenvironments: { preview: { from: pull_request, peers_from: "+value+" } }"), Options{})
		if len(problems) > 0 {
			t.Fatal(problems)
		}
		c := f.For("preview").Config
		if c.PeersFrom != "beta" || c.PeersInChange != inChange {
			t.Errorf("%s gives %q and %t", value, c.PeersFrom, c.PeersInChange)
		}
	}
}

func TestAllowMakesAServicePrivate(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		keys   string
		public []string // the environments, of beta and prod, in which any client reaches the service
	}{
		"without allow":             {"port: 80", words("beta prod")},
		"with allow":                {"port: 80\nallow: [web]", nil},
		"with an empty list":        {"port: 80\nallow: [web]\nenvironments: { prod: { allow: [] } }", nil},
		"in one environment":        {"port: 80\nenvironments: { prod: { allow: [web] } }", words("beta")},
		"public on purpose":         {"port: 80, public: true\nallow: [web]", words("beta prod")},
		"public in one environment": {"port: 80\nallow: [web]\nenvironments: { prod: { public: true, hosts: a.example } }", words("prod")},
		"inherited public":          {"port: 80, public: true\nenvironments: { prod: { allow: [web] } }", words("beta prod")},
		"inherited tls":             {"port: 80, tls: auto\nenvironments: { prod: { allow: [web] } }", words("beta")},
		"sandboxes":                 {"port: 80\nbuild: .\nallow: [web]\nenvironments: { beta: { from: pull_request } }", nil},
		"only sandboxes":            {"port: 80, hosts: a.example\nbuild: .\nenvironments: { beta: { from: pull_request, allow: [web] } }", words("prod")},
		"a public port on purpose":  {"port: 80, protocol: tcp, public: true, public_port: 20000\nallow: [web]", words("beta prod")},
	} {
		f := mustParseService(t, serviceWith(tt.keys))
		var public []string
		for _, environment := range words("beta prod") {
			c := f.For(environment).Config
			if c.Public || c.PublicPort != 0 {
				public = append(public, environment)
			}
		}
		if !slices.Equal(public, tt.public) {
			t.Errorf("%s: public in %v, want %v", name, public, tt.public)
		}
	}
}

func TestAllowBesideAKeyThatPublishes(t *testing.T) {
	t.Parallel()
	for keys, publishing := range map[string]string{
		"port: 80, hosts: a.example\nallow: [web]":                             "hosts",
		"port: 80, hosts: '*.a.example'\nallow: [web]\nenvironments: [prod]":   "hosts",
		"port: 80, hosts: a.example\nenvironments: { prod: { allow: [web] } }": "hosts",
		"port: 80\nallow: [web]\nenvironments: { prod: { hosts: a.example } }": "hosts",
		"port: 80, tls: auto\nallow: [web]":                                    "tls",
		"port: 80, protocol: tcp, public_port: 20000\nallow: [web]":            "public_port",
	} {
		f, problems := ParseService([]byte(serviceWith(keys)), Options{})
		want := "allow makes the service private, but " + publishing + " publishes it"
		if f != nil || len(problems) != 1 || problems[0].Msg != want {
			t.Errorf("%s: %v", keys, problems)
		}
	}
}
