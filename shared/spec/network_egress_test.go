package spec

import (
	"strings"
	"testing"
)

func TestEgressSpellings(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct{ text, want string }{
		"none":            {"none", "none"},
		"empty list":      {"[]", "none"},
		"any":             {"any", "any"},
		"one line":        {"10.0.0.0/16:5432", "10.0.0.0/16:5432"},
		"address":         {"[192.0.2.7, 192.0.2.7/32]", "192.0.2.7"},
		"several ports":   {"Internet:80, 443,8000 - 8100/TCP", "internet:80, internet:443, internet:8000-8100"},
		"udp":             {"[10.0.0.2:53/udp]", "10.0.0.2:53/udp"},
		"space":           {"\n  - 10.0.0.0/8: 443\n  - internet: [80, 53/udp]", "10.0.0.0/8:443, internet:80, internet:53/udp"},
		"mapping":         {"{ to: [10.0.0.1, 10.0.0.2], ports: 53, protocol: UDP }", "10.0.0.1:53/udp, 10.0.0.2:53/udp"},
		"protocol alone":  {"[{ to: 10.0.0.1, protocol: tcp }]", "10.0.0.1:1-65535"},
		"all of the IPv4": {"0.0.0.0/0:443", "0.0.0.0/0:443"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := mustParseService(t, serviceWith("\negress: "+tc.text))
			if got := f.Default.Config.Egress.String(); got != tc.want {
				t.Errorf("got %s, want %s", got, tc.want)
			}
		})
	}
}

func TestEgressByEnvironment(t *testing.T) {
	t.Parallel()
	f := mustParseService(t, serviceWith("\negress: none\n"+
		"environments: { dev: { egress: any }, prod: { egress: 10.0.0.1 }, infra: { workflow: apply }, beta: {} }"))
	for environment, want := range map[string]string{"dev": "any", "prod": "10.0.0.1", "infra": "none", "beta": "none"} {
		if got := f.For(environment).Config.Egress.String(); got != want {
			t.Errorf("%s: got %s, want %s", environment, got, want)
		}
	}
}

func TestEgressErrors(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct{ text, want string }{
		"host name":     {"[api.example.com:443]", "api.example.com is a name"},
		"wildcard":      {"['*.example.com']", "is a name"},
		"URL":           {"https://example.com", "is a name"},
		"IPv6":          {"['2001:db8::/32']", "not an IPv4 network"},
		"host bits":     {"10.1.2.3/16", "bits set after its prefix"},
		"bad address":   {"10.0.0.256", "not an IPv4 address"},
		"loopback":      {"127.0.0.1:80", "loopback"},
		"link-local":    {"169.254.7.7", "link-local"},
		"port 0":        {"10.0.0.1:0", "from 1 to 65535"},
		"no port":       {"['10.0.0.1:']", "is empty"},
		"reversed":      {"10.0.0.1:90-80", "is empty"},
		"protocol":      {"10.0.0.1:80/sctp", "tcp or udp"},
		"contradiction": {"{ to: 10.0.0.1, ports: 53/udp, protocol: tcp }", "contradicts"},
		"split by YAML": {"[internet:80,443]", "the port 443 has no network"},
		"empty ports":   {"{ to: 10.0.0.1, ports: [] }", "ports is empty"},
		"null ports":    {"\n  - 10.0.0.1:", "a port must be text"},
		"no network":    {"{ ports: 80 }", "has no network"},
		"unknown key":   {"{ cidr: 10.0.0.0/8 }", "cidr"},
		"no value":      {"", "has no value"},
		"too many":      {"{ to: [1.0.0.1, 1.0.0.2, 1.0.0.3, 1.0.0.4, 1.0.0.5, 1.0.0.6], ports: [1, 2, 3, 4, 5, 6, 7, 8, 9] }", "more than 50"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f, problems := ParseService([]byte(serviceWith("\negress: "+tc.text)), Options{})
			if f != nil || !strings.Contains(problems.Error(), tc.want) || problems[0].Line < 3 {
				t.Errorf("got %v, want an error with %q", problems, tc.want)
			}
		})
	}
}

func TestPolicyEgress(t *testing.T) {
	t.Parallel()
	p, problems := ParsePolicy([]byte("policy: net\napplies: { tier: production }\negress: [internet:443]"), "p.yaml", nil)
	if len(problems) > 0 || p.Egress.String() != "internet:443" {
		t.Fatalf("%+v: %v", p, problems)
	}
	if p.Governs("shop", "api", "prod", "production") {
		t.Error("a policy without gates guards a service")
	}
	p, problems = ParsePolicy([]byte("policy: net\negress: any"), "p.yaml", nil)
	if p != nil || !strings.Contains(problems.Error(), "bounds nothing") {
		t.Errorf("egress: any: %v", problems)
	}
}
