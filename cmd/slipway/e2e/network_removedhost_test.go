//go:build e2e

package e2e

import (
	"net/http"
	"testing"
)

func TestE2ERemovedHostStopsServing(t *testing.T) {
	t.Parallel()
	f := &httpsFleet{fleet: startPageFleet(t)}
	second := f.dockerHost("second")
	f.must("env", "create", "prod", "--tier", "production")
	port := 0
	f.eventually("the second host's proxy runs", func() bool {
		var shown struct{ Environment struct{ Hosts []proxyPorts } }
		f.must("env", "show", "prod", "-o", "json").decode(t, &shown)
		for _, h := range shown.Environment.Hosts {
			if h.Agent == second.name {
				port = h.HTTPPort
			}
		}
		return port != 0
	})
	member := f.newToken("--user", "dev", "--tenant", "default").Secret
	f.expect(t, f.deploy(t, member, "web", "  hosts: [shop.test]\n  replicas: 2\n"), true)
	client := loopbackClient(port, nil)
	poll(t, "the second host serves", answers(client, "http://shop.test/", "web"))

	f.must("agent", "remove", second.name, "--yes")
	second.over()
	for url, want := range map[string]int{
		"http://shop.test/":                http.StatusNotFound,
		"http://shop.test/.slipway/health": http.StatusServiceUnavailable,
	} {
		res, body, err := getText(client, url)
		if err != nil || res.StatusCode != want {
			t.Errorf("%s answers %q, %v; want the status %d", url, body, err, want)
		}
	}
}
