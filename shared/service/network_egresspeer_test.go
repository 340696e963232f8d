package service

import "testing"

func TestAllowsURL(t *testing.T) {
	t.Parallel()
	private := EgressRule{Network: "10.30.0.0/16"}
	https := EgressRule{Network: Internet, Protocol: "tcp", From: 443, To: 443}
	for _, c := range []struct {
		name, url        string
		rule             EgressRule
		allowed, certain bool
	}{
		{"an address inside", "tcp://10.30.0.1:5432", private, true, true},
		{"an address outside", "http://10.20.0.1/a:1", private, false, true},
		{"IPv6", "https://[2001:db8::1]", https, false, true},
		{"the default port of HTTPS", "https://8.8.8.8", https, true, true},
		{"a name on another port", "http://pay.example.com", https, false, true},
		{"a public name", "https://pay.example.com/v1", https, true, false},
		{"a private name", "https://pay.internal", https, false, false},
		{"a name and a private network", "https://pay.example.com", private, false, false},
		{"a name and all addresses", "tcp://db:5432", EgressRule{Network: "0.0.0.0/0"}, true, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			allowed, certain := (&Egress{Rules: []EgressRule{c.rule}}).AllowsURL(c.url)
			if allowed != c.allowed || certain != c.certain {
				t.Errorf("got %t and %t, want %t and %t", allowed, certain, c.allowed, c.certain)
			}
		})
	}
}
