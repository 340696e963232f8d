package proxy

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/agent/network/proxy/table"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/service"
)

// isolated runs the test again in a new network namespace, which has no route to
// anything outside. It returns true in that second run.
func isolated(t *testing.T) bool {
	const variable = "SLIPWAY_TEST_ISOLATED"
	if os.Getenv(variable) != "" {
		shell(t, "ip link set lo up; echo 1 >/proc/sys/net/ipv4/ip_forward")
		return true
	}
	needs.Root(t)
	needs.Program(t, "ip")
	needs.Program(t, "iptables-restore")
	cmd := exec.Command(must(os.Executable()), "-test.run=^"+t.Name()+"$")
	cmd.Env, cmd.SysProcAttr = append(os.Environ(), variable+"=1"), &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNET}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return false
}

func shell(t *testing.T, format string, args ...any) {
	t.Helper()
	if err := RunScript(t.Context(), "set -e; "+fmt.Sprintf(format, args...)); err != nil {
		t.Fatal(err)
	}
}

// namespace is a network namespace at the other end of a bridge, as a container is.
type namespace chan func()

func newNamespace(t *testing.T, bridge, gateway, address string) namespace {
	ns, tid := make(namespace), make(chan int)
	go func() {
		runtime.LockOSThread() // the thread ends with the goroutine
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			panic(err)
		}
		tid <- unix.Gettid()
		for f := range ns {
			f()
		}
	}()
	t.Cleanup(func() { close(ns) })
	shell(t, `ip link add %[1]s type bridge; ip addr add %[2]s/24 dev %[1]s; ip link set %[1]s up
		ip link add v%[1]s type veth peer name eth0 netns %[3]d; ip link set v%[1]s master %[1]s up`, bridge, gateway, <-tid)
	var err error
	ns.do(func() {
		err = RunScript(t.Context(), fmt.Sprintf("ip addr add %s/24 dev eth0 && ip link set eth0 up && ip route add default via %s", address, gateway))
	})
	if err != nil {
		t.Fatal(err)
	}
	return ns
}

func (ns namespace) do(f func()) {
	done := make(chan struct{})
	ns <- func() { defer close(done); f() }
	<-done
}

// dial resolves names as the container's /etc/hosts would.
func (ns namespace) dial(address string, timeout time.Duration) (conn net.Conn, err error) {
	if name, port, _ := net.SplitHostPort(address); net.ParseIP(name) == nil {
		address = net.JoinHostPort(table.PeerAddress(name).String(), port)
	}
	ns.do(func() { conn, err = net.DialTimeout("tcp", address, timeout) })
	return conn, err
}

func TestFirewall(t *testing.T) {
	if !isolated(t) {
		return
	}
	const long, short = time.Minute, 300 * time.Millisecond
	network := table.Network{Key: key("api"), Subnet: netip.MustParsePrefix("10.1.0.0/24"), Gateway: netip.MustParseAddr("10.1.0.1")}
	container := newNamespace(t, table.BridgeName(network.Subnet), "10.1.0.1", "10.1.0.2")
	lan := newNamespace(t, "lan", "10.2.0.1", "10.2.0.2")
	linkLocal := newNamespace(t, "cloud", "169.254.7.1", "169.254.7.7")
	container.do(func() { echo(t, ":9000", "container") })
	lan.do(func() { echo(t, ":9000", "lan") })
	var datagrams net.PacketConn
	linkLocal.do(func() {
		echo(t, ":9000", "link-local")
		echo(t, ":53", "dns")
		datagrams = must(net.ListenPacket("udp", ":9000"))
	})
	defer datagrams.Close()
	reach := func(from namespace, address string, timeout time.Duration) string {
		conn, err := from.dial(address, timeout)
		if err != nil {
			return ""
		}
		return converse(t, conn)
	}
	datagramArrives := func(timeout time.Duration) bool {
		var conn net.Conn
		container.do(func() { conn = must(net.Dial("udp", "169.254.7.7:9000")) })
		defer conn.Close()
		fmt.Fprint(conn, "x")
		_ = datagrams.SetDeadline(time.Now().Add(timeout))
		_, _, err := datagrams.ReadFrom(make([]byte, 1))
		return err == nil
	}
	if reach(container, "169.254.7.7:9000", long) == "" || reach(lan, "10.1.0.2:9000", long) == "" || !datagramArrives(long) {
		t.Fatal("the test network blocks traffic without the rules")
	}

	own := httptest.NewUnstartedServer(http.NotFoundHandler())
	own.Listener = must(net.Listen("tcp", "10.2.0.1:0"))
	own.Start()
	defer own.Close()
	cfg := testConfig(t)
	cfg.Command, cfg.RunAsRoot = nil, RunScript
	c, _ := runClient(t, cfg)
	n := &node{t: t, agent: cfg.Agent}
	api := service.Route{Key: key("api"), Protocol: service.ProtocolHTTP, Port: 8080, Peers: append(peers("db"),
		service.Peer{Name: "office", URL: "tcp://10.2.0.2:9000"}, service.Peer{Name: "host", URL: own.URL})}
	db := service.Route{Key: key("db"), Protocol: service.ProtocolTCP, Port: 5432}
	n.run(&api, "api-1", showCaller)
	n.place(&db, "db-1", echo(t, "127.0.0.1:0", "db-1"))
	err := c.Apply(t.Context(), table.Table{Routing: service.Routing{Routes: []service.Route{api, db}}, Networks: []table.Network{network}, Instances: n.instances})
	if err != nil {
		t.Fatal(err)
	}
	shell(t, "iptables -P INPUT DROP; iptables -A INPUT -i lo -j ACCEPT; iptables -A INPUT -m conntrack --ctstate ESTABLISHED -j ACCEPT") // as ufw does

	client := clientFor(t, func(address string) (net.Conn, error) { return container.dial(address, long) })
	wantPrefix(t, get(client, "http://api:8080/"), "200 api:8080 from beta/api")
	wantPrefix(t, get(client, "http://169.254.7.7/"), "403 slipway: beta/api may not connect to the link-local address 169.254.7.7")
	wantPrefix(t, get(client, "http://host/"), "403 slipway: an external peer may not have the address 10.2.0.1")
	for address, want := range map[string]string{
		"db:5432": "db-1", "office:9000": "lan", "10.2.0.2:9000": "lan", "169.254.7.7:53": "dns", "169.254.7.7:9000": "", "10.1.0.1:7074": "",
	} {
		if got := reach(container, address, long); got != want {
			t.Errorf("from the container, %s answers %q, want %q", address, got, want)
		}
	}
	if reach(lan, "10.1.0.2:9000", short) != "" {
		t.Error("another machine reaches the container")
	}
	if datagramArrives(short) {
		t.Error("the container reaches a link-local address over UDP")
	}

	rules := func() string {
		return string(must(exec.Command("sh", "-c", "for t in nat mangle filter; do iptables -t $t -S; done").Output()))
	}
	before := rules()
	shell(t, "%s", firewallScript)
	if after := rules(); after != before || !strings.Contains(after, "SLIPWAY") {
		t.Errorf("installing the rules again changes them from\n%s\nto\n%s", before, after)
	}
}
