package proxy

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"testing"

	"github.com/slipway-ci/slipway/agent/network/proxy/table"
	"github.com/slipway-ci/slipway/shared/service"
)

func peers(names ...string) (list []service.Peer) {
	for _, name := range names {
		list = append(list, service.Peer{Name: name})
	}
	return list
}

func showCaller(w http.ResponseWriter, r *http.Request) {
	fmt.Fprint(w, r.Host, " from ", r.Header.Get(callerHeader))
}

func TestPeersByName(t *testing.T) {
	c := newCluster(t, 2)
	first := c.nodes[0]
	first.run(c.service("api", service.ProtocolHTTP, 8080, peers("billing", "db", "replica", "absent", "worker")...), "api-1", showCaller)
	first.run(c.service("billing", service.ProtocolHTTP, 3000), "billing-1", showCaller)
	first.run(c.service("unlisted", service.ProtocolHTTP, 3000), "unlisted-1", showCaller)
	first.place(c.service("db", service.ProtocolTCP, 5432), "db-1", echo(t, "127.0.0.1:0", "db-1"))
	first.place(c.service("replica", service.ProtocolTCP, 5432), "replica-1", echo(t, "127.0.0.1:0", "replica-1"))
	c.service("worker", "", 0)
	c.apply()
	for _, n := range c.nodes {
		for url, want := range map[string]string{
			"http://billing":      "200 billing from beta/api",
			"http://billing:3000": "200 billing:3000 from beta/api",
			"http://api":          "200 api from beta/api",
			"http://billing:81":   "403 slipway: beta/billing listens on port 3000, not 81",
			"http://db":           "403 slipway: beta/db listens on port 5432, not 80",
			"http://worker":       "403 slipway: beta/worker has no port",
			"http://absent":       "503 slipway: beta/absent is not deployed",
			"http://unlisted":     "403 slipway: " + table.PeerAddress("unlisted").String() + " is not the address of a peer of beta/api",
		} {
			wantPrefix(t, get(n.from("api"), url, callerHeader, "beta/admin"), want)
		}
		for address, want := range map[string]string{"db:5432": "db-1", "replica:5432": "replica-1", "db:5433": ""} {
			if got := converse(t, must(n.dialFrom("api", address))); got != want {
				t.Errorf("%s answers %q, want %q", address, got, want)
			}
		}
	}
}

func TestAllow(t *testing.T) {
	c := newCluster(t, 2)
	caller, callee := c.nodes[0], c.nodes[1]
	c.service("api", service.ProtocolHTTP, 8080, peers("billing", "db")...)
	billing, db := c.service("billing", service.ProtocolHTTP, 3000), c.service("db", service.ProtocolTCP, 5432)
	billing.Tenant, db.Tenant = "other", "other"
	callee.run(billing, "billing-1", showCaller)
	callee.place(db, "db-1", echo(t, "127.0.0.1:0", "db-1"))
	client := caller.from("api")
	check := func(wantHTTP, wantTCP string) {
		t.Helper()
		wantPrefix(t, get(client, "http://billing"), wantHTTP)
		if got := converse(t, must(caller.dialFrom("api", "db:5432"))); got != wantTCP {
			t.Errorf("db answers %q, want %q", got, wantTCP)
		}
	}
	const refusal = "403 slipway: beta/billing does not allow calls from beta/api: add api to its allow list"
	c.apply()
	check(refusal, "")

	billing.Allow, db.Allow = []string{"api"}, []string{"api"}
	c.apply(caller)
	check(refusal, "") // by the receiver's own table
	c.apply()
	check("200 billing from beta/api", "db-1")

	caller.environments = []string{"prod"}
	c.apply(callee)
	check("403 slipway: the calling host is not in environment beta", "")
	wantPrefix(t, get(caller.public(), "http://billing.test"), "403 slipway: the calling host is not in environment beta")

	caller.environments, billing.Hosts = []string{"beta"}, nil
	c.apply(callee)
	wantPrefix(t, get(caller.public(), "http://billing.test"), "403 slipway: beta/billing is not public")

	c.nodes = c.nodes[1:]
	c.apply(callee)
	wantPrefix(t, get(client, "http://billing"), "403 slipway: the calling host is no longer a member") // on the open connection
}

func TestSandboxCallsStablePeers(t *testing.T) {
	c := newCluster(t, 2)
	sandbox := c.service("api", service.ProtocolHTTP, 8080, peers("billing")...)
	sandbox.Key, sandbox.PeersFrom = service.Key{Environment: "sandbox", Service: "api", Sandbox: "pr-1"}, "beta"
	for _, n := range c.nodes {
		n.networks[0].Key, n.environments = sandbox.Key, []string{"beta", "sandbox"}
	}
	billing := c.service("billing", service.ProtocolHTTP, 3000)
	c.nodes[0].run(billing, "verified", nil)
	c.nodes[0].run(billing, "current", nil)
	billing.Stable, billing.Backends = billing.Backends[:1], billing.Backends[1:]
	c.apply()
	for _, n := range slices.Repeat(c.nodes, 2) {
		wantPrefix(t, get(n.from("api"), "http://billing"), "200 verified")
		wantPrefix(t, get(n.public(), "http://billing.test"), "200 current")
	}
}

func TestMeshPinsKeys(t *testing.T) {
	c := newCluster(t, 2)
	c.apply()
	member, receiver := c.nodes[0], c.nodes[1]
	unknown := must(loadIdentity(t.TempDir()))
	right := service.Host{Address: receiver.address(receiver.ports.Mesh), Fingerprint: receiver.identity.fingerprint}
	wrong := service.Host{Address: right.Address, Fingerprint: unknown.fingerprint}
	must(newHost(member.identity, right).dial(t.Context(), protoTCP)).Close()
	for name, h := range map[string]*host{"client": newHost(unknown, right), "server": newHost(member.identity, wrong)} {
		if _, err := h.dial(t.Context(), protoTCP); err == nil || asFailure(err).kind != undelivered {
			t.Errorf("a %s with an unknown key: %v", name, err)
		}
	}
}

func TestPeerPortRefusesOtherSubnets(t *testing.T) {
	c := newCluster(t, 1)
	n := c.nodes[0]
	n.place(c.service("db", service.ProtocolTCP, 5432), "db-1", echo(t, "127.0.0.1:0", "db-1"))
	c.apply()
	n.dialed.Store(netip.MustParseAddr("127.0.0.1"), netip.AddrPortFrom(table.PeerAddress("db"), 5432))
	if got := converse(t, must(net.Dial("tcp", netip.AddrPortFrom(n.networks[0].Gateway, peerPort).String()))); got != "" {
		t.Errorf("a client outside the network reached %s", got)
	}
}

func TestExternalPeers(t *testing.T) {
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.Host, r.URL, r.Header.Get(callerHeader)) })
	plain, secure, tcp := httptest.NewServer(handler), httptest.NewTLSServer(handler), echo(t, "127.0.0.1:0", "legacy")
	defer plain.Close()
	defer secure.Close()
	external := []service.Peer{{Name: "plain", URL: plain.URL + "/v1"}, {Name: "secure", URL: secure.URL}, {Name: "legacy", URL: "tcp://" + tcp.String()}}
	legacy := fmt.Sprint("legacy:", addrOf(tcp).Port())

	c := newCluster(t, 1, func(s *Settings) { s.AllowExternal = []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")} })
	n := c.nodes[0]
	n.egress.transport.TLSClientConfig = secure.Client().Transport.(*http.Transport).TLSClientConfig
	c.service("api", service.ProtocolHTTP, 8080, external...)
	c.apply()
	wantPrefix(t, get(n.from("api"), "http://plain/users?a=1")+".", "200 "+plain.Listener.Addr().String()+"/v1/users?a=1.")
	wantPrefix(t, get(n.from("api"), "http://secure/users"), "200 "+secure.Listener.Addr().String()+"/users")
	wantPrefix(t, get(n.from("api"), "http://secure:443/"), "403 slipway: call the peer secure as http://secure")
	wantPrefix(t, converse(t, must(n.dialFrom("api", legacy))), "legacy")

	c = newCluster(t, 1)
	n = c.nodes[0]
	c.service("api", service.ProtocolHTTP, 8080, external...)
	c.apply()
	wantPrefix(t, get(n.from("api"), "http://plain/"), "403 slipway: an external peer may not have the address 127.0.0.1")
	if got := converse(t, must(n.dialFrom("api", legacy))); got != "" {
		t.Errorf("an external peer on loopback answers %q", got)
	}
}

// The check is a function of the address: nothing is dialed.
func TestExternalAddressCheck(t *testing.T) {
	rs := &routes{networks: map[netip.Addr]table.Network{{}: {Subnet: netip.MustParsePrefix("198.51.100.0/26")}}}
	e := newEgress([]netip.Prefix{netip.MustParsePrefix("169.254.7.0/24")}, func() *routes { return rs })
	for address, allowed := range map[string]bool{
		"203.0.113.1": true, "198.51.100.64": true, "2001:db8::1": true, "169.254.7.7": true,
		"127.1.2.3": false, "::1": false, "::ffff:127.0.0.1": false, "0.0.0.0": false, "::": false, "169.254.8.8": false,
		"fe80::1%lo": false, "fd00:ec2::7": false, "224.0.0.1": false, "240.0.0.1": false, "198.51.100.2": false,
	} {
		if err := e.check(netip.MustParseAddr(address)); (err == nil) != allowed {
			t.Errorf("%s: %v", address, err)
		}
	}
}

func TestPeerAddressesAreStable(t *testing.T) {
	want := []string{"api:240.166.18.148", "db:243.222.225.46"}
	if got := table.ExtraHosts("api", peers("db", "api")); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v: running containers depend on these", got, want)
	}
	if got := table.BridgeName(netip.MustParsePrefix("10.213.0.64/26")); got != "slw0ad50040" {
		t.Errorf("the bridge is named %s", got)
	}
}

func TestCollidingPeerNamesReachNeither(t *testing.T) {
	seen := map[netip.Addr]string{}
	var a, b string
	for i := 0; a == ""; i++ {
		b = fmt.Sprint("peer-", i)
		a, seen[table.PeerAddress(b)] = seen[table.PeerAddress(b)], b
	}
	c := newCluster(t, 1)
	c.service("api", service.ProtocolHTTP, 8080, peers(a, b)...)
	c.nodes[0].run(c.service(a, service.ProtocolHTTP, 8080), "a-1", nil)
	c.apply()
	wantPrefix(t, get(c.nodes[0].from("api"), "http://"+b), "403 ")
	wantPrefix(t, fmt.Sprint(c.nodes[0].warnings()), "[the peers "+a+" and "+b)
}

func FuzzMeshMessages(f *testing.F) {
	f.Add("beta/api;sandbox/web/pr-1;i-1;slg;later")
	f.Add("undelivered;a,b;no instance; really")
	f.Fuzz(func(t *testing.T, text string) {
		if c, err := parseCall(text); err == nil {
			if again, err := parseCall(c.encode()); err != nil || again != c {
				t.Errorf("%+v becomes %+v, %v", c, again, err)
			}
		}
		failure := parseFailure(parseFailure(text).encode())
		again := parseFailure(failure.encode())
		if again.kind != failure.kind || again.message != failure.message || !slices.Equal(again.hints, failure.hints) || len(failure.hints) > maxHints {
			t.Errorf("%+v becomes %+v", failure, again)
		}
	})
}
