package proxy

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/service"
)

const (
	firstToken  = "aaaaaaaaaaaaaaaa"
	secondToken = "bbbbbbbbbbbbbbbb"
)

func entry(token string) string { return service.ChangeBaggageKey + "=" + token }

func member(token string, own bool) service.Membership {
	return service.Membership{Token: token, Bases: []string{"beta"}, Own: own}
}

// rekey moves the service that was added last. The fixture finds a caller's network by the name that it was added with.
func (c *cluster) rekey(k service.Key) *service.Route {
	r := c.routes[len(c.routes)-1]
	for _, n := range c.nodes {
		n.networks[len(n.networks)-1].Key = k
	}
	r.Key = k
	return r
}

// sandbox adds a sandbox that answers with its name and the baggage that it has received.
func (c *cluster) sandbox(name, pull string, list []service.Peer, changes ...service.Membership) *service.Route {
	c.service(name, service.ProtocolHTTP, 8080, list...)
	r := c.rekey(service.Key{Environment: "sandbox", Service: name, Sandbox: pull})
	r.Hosts, r.PeersFrom, r.Changes = []string{name + "--" + pull + ".sandbox.test"}, "beta", changes
	c.nodes[0].run(r, service.InstanceID(name+pull), showBaggage(name+" "+pull))
	return r
}

func showBaggage(name string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, name, " ", r.Header[baggageHeader]) }
}

// changeCluster has the stable services web, api and db in beta, and shop in prod. All instances are on the first host.
func changeCluster(t *testing.T) *cluster {
	c := newCluster(t, 2)
	for _, n := range c.nodes {
		n.environments = []string{"beta", "sandbox", "prod"}
	}
	c.more = []service.Ingress{{Name: "sandbox", Domain: "sandbox.test"}, {Name: "prod", Domain: "prod.test"}}
	pinned := service.Peer{Name: "pinned", Service: "api", Environment: "beta"}
	for _, name := range []string{"web", "api", "db"} {
		r := c.service(name, service.ProtocolHTTP, 8080, append(peers("api", "db"), pinned)...)
		c.nodes[0].run(r, service.InstanceID(name), showBaggage(name+" beta"))
		r.Stable, r.Allow = r.Backends, []string{"shop@prod"}
	}
	for _, name := range []string{"shop", "api"} {
		c.service(name, service.ProtocolHTTP, 8080, append(peers("api"), pinned)...)
		r := c.rekey(service.Key{Environment: "prod", Service: name})
		r.Hosts = []string{name + ".prod.test"}
		c.nodes[0].run(r, service.InstanceID(name+"-prod"), showBaggage(name+" prod"))
	}
	return c
}

func TestChangeRouting(t *testing.T) {
	c := changeCluster(t)
	c.sandbox("api", "pr-1", nil, member(firstToken, true)).Allow = []string{"shop", "shop@prod"}
	c.sandbox("api", "pr-2", nil, member(secondToken, true))
	c.sandbox("cart", "pr-1", peers("api", "db"), member(firstToken, true), member(secondToken, false))
	c.sandbox("plain", "pr-1", peers("api"), member(firstToken, false))
	c.apply()
	first, second := entry(firstToken), entry(secondToken)
	for _, tt := range []struct{ name, from, url, baggage, want string }{
		{"an ordinary call", "web", "http://api", "a=b", "200 api beta [a=b]"},
		{"a stable caller passes the entry on", "web", "http://api", first, "200 api pr-1 [" + first + "]"},
		{"among others, with a property", "web", "http://api", "a=b , slipway-change = " + secondToken + ";p,c=d", "200 api pr-2"},
		{"a peer without a sandbox", "web", "http://db", first, "200 db beta [" + first + "]"},
		{"an unknown token", "web", "http://api", entry("cccccccccccccccc"), "200 api beta"},
		{"a similar key", "web", "http://api", "x" + first, "200 api beta"},
		{"a peer with an environment", "web", "http://pinned", first, "200 api beta"},
		{"production", "shop", "http://api", first, "200 api prod"},
		{"production calls beta", "shop", "http://pinned", first, "200 api beta"},
		{"a sandbox uses its own change", "cart", "http://api", "", "200 api pr-1 [" + first + "]"},
		{"a sandbox marks its calls to stable peers", "cart", "http://db", "a=b", "200 db beta [" + first + ",a=b]"},
		{"a sandbox follows the request's change", "cart", "http://api", second, "200 api pr-2"},
		{"a sandbox with one environment in peers_from", "plain", "http://api", "", "200 api beta []"},
		{"the change's URL", "", "http://web--" + firstToken + ".test", second + ", a=b", "200 web beta [" + first + ",a=b]"},
		{"the change's URL of a changed service", "", "http://api--" + secondToken + ".test", "", "200 api pr-2 [" + second + "]"},
		{"another change's sandbox", "", "http://cart--" + secondToken + ".sandbox.test", "", "200 cart pr-1 [" + second + "]"},
		{"a sandbox's URL", "", "http://cart--pr-1.sandbox.test", "", "200 cart pr-1 [" + first + "]"},
		{"the URL of a sandbox with one environment", "", "http://plain--pr-1.sandbox.test", "", "200 plain pr-1 []"},
		{"the ordinary URL", "", "http://web.test", "", "200 web beta []"},
		{"a guessed URL", "", "http://web--cccccccccccccccc.test", "", "404"},
		{"a URL in production", "", "http://shop--" + firstToken + ".prod.test", "", "404"},
		{"a changed service's URL in production", "", "http://api--" + firstToken + ".prod.test", "", "404"},
		{"a URL in another domain", "", "http://api--" + firstToken + ".example", "", "404"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			for _, n := range c.nodes {
				client, headers := n.public(), []string{baggageHeader, tt.baggage}
				if tt.from != "" {
					client = n.from(tt.from)
				}
				if tt.baggage == "" {
					headers = nil
				}
				wantPrefix(t, get(client, tt.url, headers...), tt.want)
			}
		})
	}
}

func TestChangeRespectsAllow(t *testing.T) {
	c := changeCluster(t)
	api := c.sandbox("api", "pr-1", nil, member(firstToken, true))
	client := c.nodes[1].from("web")
	check := func(want string, nodes ...*node) {
		t.Helper()
		c.apply(nodes...)
		wantPrefix(t, get(client, "http://api", baggageHeader, entry(firstToken)), want)
	}
	const refusal = "403 slipway: sandbox/api/pr-1 does not allow calls from beta/web: add web to its allow list"
	api.Tenant = "other"
	check(refusal)
	api.Allow = []string{"web"}
	check(refusal, c.nodes[1]) // by the receiver's own table
	check("200 api pr-1")
	api.Tenant, api.Allow, api.ListedCallersOnly = "acme", nil, true
	check(refusal)
	api.Allow = []string{"web"}
	check("200 api pr-1")
	api.Changes = nil
	check("200 api beta") // on the open connection
}

func TestSandboxConnectsToItsChange(t *testing.T) {
	c := changeCluster(t)
	c.sandbox("cart", "pr-1", peers("cache"), member(firstToken, true))
	c.service("cache", service.ProtocolTCP, 6379)
	cache := c.rekey(service.Key{Environment: "sandbox", Service: "cache", Sandbox: "pr-2"})
	cache.Changes = []service.Membership{member(firstToken, false)}
	c.nodes[0].place(cache, "cache", echo(t, "127.0.0.1:0", "cache pr-2"))
	c.apply()
	for _, n := range c.nodes {
		wantPrefix(t, converse(t, must(n.dialFrom("cart", "cache:6379"))), "cache pr-2")
	}
}

func TestReadingBaggageAllocatesNothing(t *testing.T) {
	c := changeCluster(t)
	c.sandbox("api", "pr-1", nil, member(firstToken, true))
	c.apply()
	rs := c.nodes[0].routes.Load()
	header := http.Header{baggageHeader: {strings.Repeat("key=value,", 10)}}
	allocations := testing.AllocsPerRun(100, func() { rs.changeOf(header) })
	if allocations != 0 {
		t.Errorf("%g allocations", allocations)
	}
}

func TestExternalPeerGetsNoChangeToken(t *testing.T) {
	vendor := httptest.NewServer(showBaggage("vendor"))
	defer vendor.Close()
	c := newCluster(t, 1, func(s *Settings) { s.AllowExternal = []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")} })
	c.service("api", service.ProtocolHTTP, 8080, service.Peer{Name: "vendor", URL: vendor.URL})
	c.apply()
	for _, tc := range []struct {
		name string
		sent []string
		want string
	}{
		{"only the token", []string{entry(firstToken)}, "vendor []"},
		{"among other entries", []string{"a=1", "b=2, " + entry(firstToken) + ";p", entry(secondToken)}, "vendor [a=1,b=2]"},
		{"no token", []string{"a=1 , b=2", "c=3"}, "vendor [a=1 , b=2 c=3]"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			req := must(http.NewRequestWithContext(t.Context(), http.MethodGet, "http://vendor/", nil))
			req.Header[baggageHeader] = tc.sent
			res := must(c.nodes[0].from("api").Do(req))
			defer res.Body.Close()
			got := string(must(io.ReadAll(res.Body)))
			if got != tc.want {
				t.Errorf("got %q, want %q", got, tc.want)
			}
		})
	}
}
