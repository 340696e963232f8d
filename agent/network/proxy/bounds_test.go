package proxy

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"testing"

	"github.com/slipway-ci/slipway/shared/service"
)

func TestPolicyBoundsExternalPeersButNotResources(t *testing.T) {
	outside := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "hello") }))
	defer outside.Close()
	resource := addrOf(echo(t, "127.0.0.1:0", "database")).Port()
	c := newCluster(t, 1, func(s *Settings) { s.AllowExternal = []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")} })
	n := c.nodes[0]
	peer := service.Peer{Name: "outside", URL: outside.URL}
	c.service("free", service.ProtocolHTTP, 8080, peer)
	c.service("bounded", service.ProtocolHTTP, 8080, peer).Egress = &service.EgressLimits{
		Bounds: []service.EgressBound{{Policy: "policy net"}}, Endpoints: []string{fmt.Sprint("localhost:", resource)},
	}
	c.apply()

	wantPrefix(t, get(n.from("free"), "http://outside/"), "200 hello") // leaves an idle connection
	wantPrefix(t, get(n.from("bounded"), "http://outside/"), "403 slipway: the external peer has the address")
	wantPrefix(t, converse(t, must(n.dialFrom("bounded", fmt.Sprint("localhost:", resource)))), "database")
	if got := converse(t, must(n.dialFrom("bounded", fmt.Sprint("localhost:", addrOf(outside.Listener.Addr()).Port())))); got != "" {
		t.Errorf("another port of the resource answers %q", got)
	}
}
