package agentd

import (
	"fmt"
	"strings"
	"testing"
)

func TestProxySettings(t *testing.T) {
	for set, want := range map[string]string{
		"proxy.listen=10.0.0.5":                      "Listen:10.0.0.5",
		"proxy.trusted_proxies=10.0.0.0/16,10.1.2.3": "TrustedProxies:[10.0.0.0/16 10.1.2.3/32]",
		"proxy.listen=0.0.0.0:7080":                  "use an IP address without a port",
		"proxy.advertise=host:7073":                  "without a port",
		"proxy.http_port=70000":                      "invalid proxy.http_port 70000",
		"proxy.mesh_port=20001":                      "which are for TCP services",
		"proxy.http_port=8000 proxy.https_port=8000": "proxy.http_port and proxy.https_port are both 8000",
		"proxy.allow_external=monolith.internal":     `invalid entry "monolith.internal" in proxy.allow_external`,

		"proxy.trusted_proxies=10.1.2.3 proxy.trusted_headers=x-forwarded-for,X-Real-IP": "TrustedHeaders:[X-Forwarded-For X-Real-Ip]",
		"proxy.trusted_proxies=10.1.2.3 proxy.trusted_headers=X-Forwarded-*":             `invalid entry "X-Forwarded-*"`,
		"proxy.trusted_proxies=10.1.2.3 proxy.trusted_headers=Cookie":                    `invalid entry "Cookie" in proxy.trusted_headers`,
		"proxy.trusted_headers=Forwarded":                                                "has no effect without proxy.trusted_proxies",
	} {
		s, err := Load("", t.TempDir(), strings.Fields(set))
		if err != nil {
			t.Fatal(err)
		}
		cfg, err := s.Config()
		if got := fmt.Sprintf("%+v %v", cfg.Proxy, err); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", set, got, want)
		}
	}
}

// An empty list reads as "no header", while the default is all of them.
func TestEmptyTrustedHeaders(t *testing.T) {
	p := ProxySettings{TrustedProxies: []string{"10.1.2.3"}, TrustedHeaders: []string{}}
	if _, err := p.parse(); err == nil || !strings.Contains(err.Error(), "proxy.trusted_headers is empty") {
		t.Errorf("got %v", err)
	}
}
