package spec

import (
	"strings"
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

func TestAllowOnAServiceThatIsPublicByDefault(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		text     string
		warnings int
	}{
		"by default":           {"deploy: { port: 80 }\nallow: [web]\nenvironments: [beta, prod]", 1},
		"in one environment":   {"deploy: { port: 80 }\nenvironments: { prod: { allow: [web] } }", 1},
		"private":              {"deploy: { port: 80, public: false }\nallow: [web]", 0},
		"public on purpose":    {"deploy: { port: 80, public: true }\nallow: [web]", 0},
		"with a name":          {"deploy: { port: 80, hosts: [api.example.com] }\nallow: [web]", 0},
		"TCP":                  {"deploy: { port: 80, protocol: tcp }\nallow: [web]", 0},
		"without an allow key": {"deploy: { port: 80 }", 0},
	} {
		f, problems := ParseService([]byte("service: api\n"+tt.text), Options{})
		warnings := 0
		for _, p := range problems {
			if strings.Contains(p.Msg, "public by default") {
				warnings++
			}
		}
		if f == nil || warnings != tt.warnings {
			t.Errorf("%s: %v", name, problems)
		}
	}
}
