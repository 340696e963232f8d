package engines

import (
	"io"
	"net"
	"os/exec"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/needs"
)

// newNetwork returns an empty network namespace, and the pid of a process in it.
func newNetwork(t *testing.T) (netns, string) {
	t.Helper()
	needs.Root(t)
	needs.Program(t, "ip")
	cmd := exec.CommandContext(t.Context(), "sleep", "600")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() })
	file, err := namespaceOf(cmd.Process.Pid, "net")
	if err != nil {
		t.Fatal(err)
	}
	n := netns{file}
	t.Cleanup(n.close)
	run(t, n, "ip link set lo up")
	return n, strconv.Itoa(cmd.Process.Pid)
}

func run(t *testing.T, n netns, script string, args ...string) {
	t.Helper()
	if err := n.script(t.Context(), script, args...); err != nil {
		t.Fatal(err)
	}
}

// All addresses here exist only in the test's own namespaces, which have no link to the host.
func TestUplinkRules(t *testing.T) {
	t.Parallel()
	engine, enginePID := newNetwork(t)
	uplink, _ := newNetwork(t)
	world, worldPID := newNetwork(t)
	needs.Program(t, "iptables-restore")
	run(t, uplink, `set -e; ip link add eth0 type veth peer name wire netns $1
ip address add 198.51.100.2/24 dev eth0; ip link set eth0 up; ip route add default via 198.51.100.1`, worldPID)
	run(t, world, `set -e; ip link set wire up
for a in 198.51.100.1/24 169.254.200.1/32 240.0.0.1/32; do ip address add $a dev wire; done; ip route add default via 198.51.100.2`)
	run(t, uplink, uplinkScript, enginePID, "1400")
	run(t, engine, engineScript+"ip address add 203.0.113.7/32 dev eth0", "198.51.100.1")
	for _, n := range []netns{world, engine} {
		if err := n.do(func() error {
			l, err := net.Listen("tcp4", ":80")
			if err == nil {
				t.Cleanup(func() { l.Close() })
			}
			return err
		}); err != nil {
			t.Fatal(err)
		}
	}
	for name, c := range map[string]struct {
		from           netns
		source, target string
		want           bool
	}{
		"outbound":             {engine, "", "198.51.100.1", true},
		"link-local":           {engine, "", "169.254.200.1", false},
		"link-local, directly": {uplink, "", "169.254.200.1", true},
		"a service's peer":     {engine, "", "240.0.0.1", false},
		"a forged source":      {engine, "203.0.113.7", "198.51.100.1", false},
		"inbound":              {world, "", engineAddr, false},
	} {
		dialer := net.Dialer{Timeout: 200 * time.Millisecond, LocalAddr: &net.TCPAddr{IP: net.ParseIP(c.source)}}
		if c.want {
			dialer.Timeout = time.Minute
		}
		err := c.from.do(func() error {
			conn, err := dialer.Dial("tcp4", c.target+":80")
			if err == nil {
				conn.Close()
			}
			return err
		})
		if (err == nil) != c.want {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestRelayBetweenNamespaces(t *testing.T) {
	t.Parallel()
	step, _ := newNetwork(t)
	engine, _ := newNetwork(t)
	tasks := lifecycle.NewTasks(t.Context())
	defer tasks.Stop()
	const addr = "127.0.0.1:80"
	var tcp net.Listener
	var udp net.PacketConn
	if err := engine.do(func() (err error) {
		if tcp, err = net.Listen("tcp", addr); err == nil {
			udp, err = net.ListenPacket("udp", addr)
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	defer tcp.Close()
	defer udp.Close()
	go func() {
		if conn, err := tcp.Accept(); err == nil {
			request, _ := io.ReadAll(conn) // until the half-close
			_, _ = conn.Write(request)
			conn.Close()
		}
		packet := make([]byte, 16)
		if n, from, err := udp.ReadFrom(packet); err == nil {
			_, _ = udp.WriteTo(packet[:n], from)
		}
	}()
	for _, network := range []string{"tcp", "udp"} {
		if _, err := newRelays(tasks).start(route{network: network, from: step, listen: addr, to: engine, target: fixed(addr)}); err != nil {
			t.Fatal(err)
		}
		conn, err := route{network: network, to: step, target: fixed(addr)}.dial(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(time.Minute))
		_, _ = conn.Write([]byte("ping"))
		if stream, ok := conn.(*net.TCPConn); ok {
			_ = stream.CloseWrite()
		}
		answer := make([]byte, 4)
		if _, err := io.ReadFull(conn, answer); err != nil || string(answer) != "ping" {
			t.Errorf("%s: got %q, %v", network, answer, err)
		}
	}
}
