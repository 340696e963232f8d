package proxy

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/agent/network/proxy/table"
	"github.com/slipway-ci/slipway/shared/service"
)

func testConfig(t *testing.T) Config {
	listen := loopback()
	cfg := Config{
		Dir: filepath.Join(t.TempDir(), strings.Repeat("long", 30)), Agent: "agent-0", Build: "1",
		Settings: Settings{Listen: listen, Advertise: listen.String()}, Command: []string{must(os.Executable()), "proxy"},
		RunAsRoot: func(context.Context, string) error { return nil }, Log: slog.New(slog.NewTextHandler(t.Output(), nil)),
	}
	t.Cleanup(func() { _ = NewClient(cfg).Stop(context.Background()) })
	return cfg
}

// runClient runs a client as an agent does. The function that it returns ends that agent.
func runClient(t *testing.T, cfg Config) (*Client, func()) {
	c := NewClient(cfg)
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := c.Run(ctx); err != nil {
			t.Error(err)
		}
	})
	stop := func() { cancel(); wg.Wait() }
	t.Cleanup(stop)
	return c, stop
}

// proxyPID returns 0 if no proxy runs.
func proxyPID(c *Client) int {
	conn, err := dialControl(context.Background(), c.dir)
	if err != nil {
		return 0
	}
	defer conn.Close()
	return must(conn.pid())
}

// serveAPI applies a table with one instance of api, and returns a client of the proxy's HTTP port.
func serveAPI(t *testing.T, c *Client) (table.Table, *http.Client) {
	n, r := &node{t: t, agent: c.cfg.Agent}, &service.Route{Key: key("api"), Protocol: service.ProtocolHTTP, Port: 8080, Hosts: []string{"api.test"}}
	n.run(r, "api-1", nil)
	tbl := table.Table{Routing: service.Routing{Environments: []service.Ingress{{Name: "beta"}}, Routes: []service.Route{*r}}, Instances: n.instances}
	if err := c.Apply(t.Context(), tbl); err != nil {
		t.Fatal(err)
	}
	address := net.JoinHostPort(c.cfg.Settings.Advertise, strconv.Itoa(must(c.Ensure(t.Context())).HTTPPort))
	return tbl, clientFor(t, func(string) (net.Conn, error) { return net.Dial("tcp", address) })
}

func TestProcessOutlivesTheAgentAndIsReplacedUnderLoad(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t)
	c, stopAgent := runClient(t, cfg)
	tbl, client := serveAPI(t, c)
	host, pid := must(c.Ensure(t.Context())), proxyPID(c)
	progress, stopLoad := load(t, "http://api.test/", client)
	stopAgent()
	progress()

	c, stopAgent = runClient(t, cfg)
	if again := must(c.Ensure(t.Context())); again != host || proxyPID(c) != pid {
		t.Errorf("after an agent restart the proxy is %+v with pid %d, was %+v with pid %d", again, proxyPID(c), host, pid)
	}
	stopAgent()

	cfg.Build = "2"
	c, _ = runClient(t, cfg)
	eventually(t, "Run replaces the proxy", func() bool { return proxyPID(c) != pid })
	progress()
	stopLoad()
	if again := must(c.Ensure(t.Context())); again != host {
		t.Errorf("after an upgrade the proxy is %+v, was %+v", again, host)
	}
	eventually(t, "the old process exits", func() bool {
		got, _ := unix.Wait4(pid, nil, unix.WNOHANG, nil)
		return got != 0
	})
	wantPrefix(t, get(client, "http://api.test/"), "200 api-1")

	tbl.Instances[0].Draining = true
	if err := errors.Join(c.Apply(t.Context(), tbl), c.Drain(t.Context(), "api-1"), c.Drain(t.Context(), "unknown"), c.Stop(t.Context())); err != nil {
		t.Fatal(err)
	}
	must(net.Listen("tcp", host.Address)).Close()
}

func TestCrashedProcessRestartsFromItsTable(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t)
	defer must(net.Listen("tcp", net.JoinHostPort(cfg.Settings.Advertise, strconv.Itoa(defaultHTTPPort)))).Close()
	c, _ := runClient(t, cfg)
	_, client := serveAPI(t, c)
	host := must(c.Ensure(t.Context()))
	if host.HTTPPort == defaultHTTPPort || host.HTTPSPort != defaultHTTPSPort {
		t.Errorf("only the taken port should be replaced: %+v", host)
	}
	killed, pid := proxyPID(c), 0
	if err := c.kill(t.Context()); err != nil {
		t.Fatal(err)
	}
	// An answer on the port proves no restart: the signal is asynchronous, and a new process serves before it has a control socket.
	eventually(t, "Run starts another process", func() bool {
		pid = proxyPID(c)
		return pid != 0 && pid != killed
	})
	wantPrefix(t, get(client, "http://api.test/"), "200 api-1")

	if err := os.RemoveAll(cfg.Dir); err != nil {
		t.Fatal(err)
	}
	eventually(t, "it exits without its directory", func() bool { return unix.Kill(pid, 0) != nil })
}

func TestFailedReplacementLeavesTheOldProxy(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t)
	tbl, client := serveAPI(t, NewClient(cfg))
	taken := must(net.Listen("tcp", cfg.Settings.Advertise+":0"))
	defer taken.Close()
	cfg.Settings.HTTPSPort = int(addrOf(taken.Addr()).Port())
	c := NewClient(cfg)
	if err := c.Apply(t.Context(), tbl); err != nil {
		t.Fatal(err)
	}
	wantPrefix(t, get(client, "http://api.test/"), "200 api-1")
	if err := c.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Ensure(t.Context()); err == nil || !strings.Contains(err.Error(), "cannot open proxy.https_port") {
		t.Errorf("with a configured port taken: %v", err)
	}
}

func TestProxyInsideTheAgent(t *testing.T) {
	cfg := testConfig(t)
	cfg.Command = nil
	c, stopAgent := runClient(t, cfg)
	stopAgent()
	if _, err := os.Stat(c.dir); err == nil {
		t.Error("Run started a proxy on a host that never had one")
	}
	c, stopAgent = runClient(t, cfg)
	_, client := serveAPI(t, c)
	wantPrefix(t, get(client, "http://api.test/"), "200 api-1")
	stopAgent()
	if got := get(client, "http://api.test/"); !strings.Contains(got, "connection refused") {
		t.Errorf("after the agent has ended: %s", got)
	}
}

func TestNoProxyWithoutFirewallRules(t *testing.T) {
	cfg := testConfig(t)
	cfg.RunAsRoot = func(context.Context, string) error { return errors.New("iptables-restore: not found") }
	if _, err := NewClient(cfg).Ensure(t.Context()); err == nil || !strings.Contains(err.Error(), "iptables-restore: not found") {
		t.Errorf("got %v", err)
	}
}
