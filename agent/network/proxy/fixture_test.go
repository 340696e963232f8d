package proxy

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/agent/network/proxy/table"
	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// TestMain makes the test binary a proxy process when a Client starts it.
func TestMain(m *testing.M) {
	if len(os.Args) == 4 && os.Args[1] == "proxy" {
		if err := Serve(context.Background(), os.Args[3], slog.New(slog.NewTextHandler(os.Stderr, nil))); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	os.Exit(m.Run())
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func eventually(t testing.TB, what string, done func() bool) {
	t.Helper()
	testkit.Within(t, time.Minute, what, done)
}

// loopback returns the first address of a random /24, so that tests do not share ports.
func loopback() netip.Addr {
	return netip.AddrFrom4([4]byte{127, byte(1 + rand.IntN(250)), byte(rand.IntN(256)), 1})
}

func key(name string) service.Key { return service.Key{Environment: "beta", Service: name} }

// cluster is a set of proxies in this process, and the routes that a coordinator would send them.
type cluster struct {
	t      testing.TB
	nodes  []*node
	routes []*service.Route
	env    service.Ingress
	more   []service.Ingress // further environments
}

type node struct {
	*server
	t            testing.TB
	agent        ci.AgentID
	environments []string
	networks     []table.Network
	instances    []table.Instance
	// dialed stands in for the firewall: it maps a connection's source to its original destination.
	dialed sync.Map
}

func newCluster(t testing.TB, size int, configure ...func(*Settings)) *cluster {
	c := &cluster{t: t, env: service.Ingress{Name: "beta", Domain: "test"}}
	for i := range size {
		n := &node{t: t, agent: ci.AgentID(fmt.Sprint("agent-", i)), environments: []string{"beta"}}
		dir, settings := t.TempDir(), Settings{Listen: loopback()}
		for _, f := range configure {
			f(&settings)
		}
		if err := atomicfile.WriteJSON(filepath.Join(dir, setupFile), setup{Agent: n.agent, Settings: settings}, 0o600); err != nil {
			t.Fatal(err)
		}
		n.server = must(newServer(t.Context(), dir, slog.New(slog.NewTextHandler(t.Output(), nil))))
		n.hold = time.Minute
		n.destination = func(conn *net.TCPConn) (netip.AddrPort, error) {
			to, _ := n.dialed.Load(addrOf(conn.RemoteAddr()).Addr())
			return to.(netip.AddrPort), nil
		}
		t.Cleanup(func() {
			if err := n.close(); err != nil {
				t.Error(err)
			}
		})
		if err := n.start(t.Context(), nil); err != nil {
			t.Fatal(err)
		}
		c.nodes = append(c.nodes, n)
	}
	return c
}

// service adds a public service of tenant acme with a network on every host.
func (c *cluster) service(name string, protocol service.Protocol, port int, peers ...service.Peer) *service.Route {
	r := &service.Route{Key: key(name), Tenant: "acme", Protocol: protocol, Port: port, Peers: peers}
	if protocol != service.ProtocolTCP {
		r.Hosts = []string{name + ".test"}
	}
	c.routes = append(c.routes, r)
	for _, n := range c.nodes {
		gateway := loopback()
		n.networks = append(n.networks, table.Network{Key: r.Key, Subnet: netip.PrefixFrom(gateway, 24).Masked(), Gateway: gateway})
	}
	return r
}

// place adds an instance that listens at addr, and lists it in the route.
func (n *node) place(r *service.Route, id service.InstanceID, addr net.Addr) {
	at := addrOf(addr)
	n.instances = append(n.instances, table.Instance{ID: id, Key: r.Key, IP: at.Addr(), Port: int(at.Port()), Protocol: r.Protocol})
	r.Backends = append(r.Backends, service.Backend{Instance: id, Agent: n.agent, Port: r.Port, Protocol: r.Protocol})
}

// run places an HTTP instance. A nil handler answers with the ID and the length of the request body.
func (n *node) run(r *service.Route, id service.InstanceID, handler http.HandlerFunc) *httptest.Server {
	if handler == nil {
		handler = func(w http.ResponseWriter, req *http.Request) {
			size, _ := io.Copy(io.Discard, req.Body)
			fmt.Fprintf(w, "%s %d", id, size)
		}
	}
	backend := httptest.NewUnstartedServer(handler)
	backend.Config.Protocols = new(http.Protocols)
	backend.Config.Protocols.SetHTTP1(r.Protocol == service.ProtocolHTTP)
	backend.Config.Protocols.SetUnencryptedHTTP2(r.Protocol == service.ProtocolHTTP2)
	_ = backend.Listener.Close()
	backend.Listener = must(net.Listen("tcp", loopback().String()+":0")) // no later listener gets its address
	backend.Start()
	n.t.Cleanup(backend.Close)
	n.place(r, id, backend.Listener.Addr())
	return backend
}

// echo listens for TCP clients. It greets each, and returns its input after the client's half-close.
func echo(t *testing.T, address, greeting string) net.Addr {
	l := must(net.Listen("tcp", address))
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				fmt.Fprintln(conn, greeting)
				input, _ := io.ReadAll(conn)
				_, _ = conn.Write(input)
			}()
		}
	}()
	return l.Addr()
}

// converse returns the greeting of an echo server, or "" if the connection is closed without one.
func converse(t *testing.T, conn net.Conn) string {
	t.Helper()
	defer conn.Close()
	r := bufio.NewReader(conn)
	greeting, err := r.ReadString('\n')
	if err != nil {
		return ""
	}
	fmt.Fprint(conn, "ping")
	_ = conn.(halfCloser).CloseWrite()
	if got, err := io.ReadAll(r); string(got) != "ping" {
		t.Errorf("the echo is %q, %v", got, err)
	}
	return strings.TrimSpace(greeting)
}

// apply sends the current routes to the given proxies, or to all.
func (c *cluster) apply(nodes ...*node) {
	c.t.Helper()
	if len(nodes) == 0 {
		nodes = c.nodes
	}
	routing := service.Routing{Environments: append([]service.Ingress{c.env}, c.more...)}
	for _, n := range c.nodes {
		host := service.Host{Agent: n.agent, Address: n.address(n.ports.Mesh), Fingerprint: n.identity.fingerprint}
		routing.Proxies = append(routing.Proxies, service.Proxy{Host: host, Environments: n.environments})
	}
	for _, r := range c.routes {
		routing.Routes = append(routing.Routes, *r)
	}
	for _, n := range nodes {
		if err := atomicfile.WriteJSON(filepath.Join(n.dir, tableFile), table.Table{Routing: routing, Networks: n.networks, Instances: n.instances}, 0o600); err != nil {
			c.t.Fatal(err)
		}
		if err := n.reload(c.t.Context()); err != nil {
			c.t.Fatal(err)
		}
	}
}

func clientFor(t testing.TB, dial func(address string) (net.Conn, error)) *http.Client {
	transport := &http.Transport{
		DialContext:         func(_ context.Context, _, address string) (net.Conn, error) { return dial(address) },
		MaxIdleConnsPerHost: 100,
	}
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport}
}

// public returns a client that reaches every host name at the proxy's public ports.
func (n *node) public() *http.Client {
	return clientFor(n.t, func(address string) (net.Conn, error) {
		if strings.HasSuffix(address, ":443") {
			return net.Dial("tcp", n.address(n.ports.HTTPS))
		}
		return net.Dial("tcp", n.address(n.ports.HTTP))
	})
}

// dialFrom connects as a container of the caller would to NAME:PORT or IP:PORT.
func (n *node) dialFrom(caller, address string) (net.Conn, error) {
	name, port, _ := net.SplitHostPort(address)
	if _, err := netip.ParseAddr(name); err != nil {
		name = table.PeerAddress(name).String()
	}
	to := netip.MustParseAddrPort(name + ":" + port)
	for _, network := range n.networks {
		if network.Key.Service != caller {
			continue
		}
		source := network.Gateway.Next()
		for { // each destination has its own source address
			if known, _ := n.dialed.LoadOrStore(source, to); known == to {
				break
			}
			source = source.Next()
		}
		dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: source.AsSlice()}}
		return dialer.Dial("tcp", netip.AddrPortFrom(network.Gateway, peerPort).String())
	}
	return nil, fmt.Errorf("%s has no network", caller)
}

func (n *node) from(caller string) *http.Client {
	return clientFor(n.t, func(address string) (net.Conn, error) { return n.dialFrom(caller, address) })
}

// send returns "STATUS BODY", or the error.
func send(client *http.Client, method, url string, body io.Reader, headers ...string) string {
	req := must(http.NewRequest(method, url, body))
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	res, err := client.Do(req)
	if err != nil {
		return err.Error()
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("%d %s", res.StatusCode, strings.TrimSpace(string(text)))
}

func get(client *http.Client, url string, headers ...string) string {
	return send(client, http.MethodGet, url, nil, headers...)
}

func wantPrefix(t *testing.T, got, want string) {
	t.Helper()
	if !strings.HasPrefix(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// load sends POST requests of all kinds until stop is called, and fails the test for each that is not answered correctly.
func load(t *testing.T, url string, clients ...*http.Client) (progress, stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	done := make(chan struct{})
	for _, client := range clients {
		for _, size := range []int{0, 100, maxBufferedBody + 1} {
			wg.Go(func() {
				for ctx.Err() == nil {
					got := send(client, http.MethodPost, url, strings.NewReader(strings.Repeat("x", size)))
					if !strings.HasPrefix(got, "200 ") || !strings.HasSuffix(got, fmt.Sprint(" ", size)) {
						t.Errorf("a request of %d bytes failed: %s", size, got)
					}
					select {
					case done <- struct{}{}:
					default:
					}
				}
			})
		}
	}
	stop = func() { cancel(); wg.Wait() }
	t.Cleanup(stop)
	return func() {
		for range 20 {
			<-done
		}
	}, stop
}
