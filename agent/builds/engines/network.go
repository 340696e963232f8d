package engines

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"

	"golang.org/x/net/dns/dnsmessage"
	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/agent/network/proxy/table"
	"github.com/slipway-ci/slipway/shared/actions/jobendpoint"
	"github.com/slipway-ci/slipway/shared/builds/mirrorref"
	"github.com/slipway-ci/slipway/shared/ci"
)

// The two ends of the link between an engine and its uplink. RFC 7335 reserves them for use
// within a host. No other namespace sees them, so all engines use the same ones.
const (
	uplinkAddr = "192.0.0.1"
	engineAddr = "192.0.0.2"
)

// hostResolver is the DNS server that the host's engine provides in the uplink. It also reaches
// a resolver on the host's loopback or at a link-local address.
const hostResolver = "127.0.0.11:53"

// uplinkScript makes the uplink a router for the engine whose pid is $1, with the MTU $2. The
// engine has no privileges in this namespace, so it can neither change the rules nor forge an
// address. The host's engine keeps the uplink from other containers.
const uplinkScript = `set -e
iptables-restore -w 10 --noflush <<RULES
*filter
:FORWARD DROP [0:0]
-A FORWARD -m conntrack --ctstate INVALID -j DROP
-A FORWARD -i engine0 ! -s ` + engineAddr + ` -j DROP
-A FORWARD -d 169.254.0.0/16 -j REJECT
-A FORWARD -d ` + table.PeerRange + ` -j REJECT
-A FORWARD -i engine0 -j ACCEPT
-A FORWARD -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT
-A INPUT -i engine0 ! -s ` + engineAddr + ` -j DROP
-A INPUT -i eth0 -m conntrack --ctstate NEW -j DROP
COMMIT
*nat
-A POSTROUTING -s ` + engineAddr + ` -j MASQUERADE
COMMIT
RULES
# Docker gives user-defined networks an MTU of 1500. Some kernels lack this target.
iptables -w 10 -t mangle -A FORWARD -p tcp --tcp-flags SYN,RST SYN -j TCPMSS --clamp-mss-to-pmtu || true
[ ! -d /proc/sys/net/ipv6 ] || echo 1 >/proc/sys/net/ipv6/conf/default/disable_ipv6
echo 1 >/proc/sys/net/ipv4/ip_forward
ip -batch - <<LINKS
link add engine0 mtu $2 type veth peer name eth0 mtu $2 netns $1
address add ` + uplinkAddr + `/30 dev engine0
link set engine0 up
LINKS
`

// engineScript configures the engine's end. The routes to the host's address $1 keep the steps' S3
// endpoint reachable. The second carries no traffic: dockerd gives its networks no range with an on-link route.
const engineScript = `ip -batch - <<LINKS
link set lo up
address add ` + engineAddr + `/30 dev eth0
link set eth0 up
route add default via ` + uplinkAddr + `
route add $1 via ` + uplinkAddr + `
route add $1 dev eth0 scope link metric 1000
LINKS
`

// netns is a network namespace. The zero value is the keeper's own, which is the host's.
type netns struct{ file *os.File }

// do runs f in the namespace. Sockets and processes that f creates stay there.
func (n netns) do(f func() error) error {
	if n.file == nil {
		return f()
	}
	runtime.LockOSThread()
	own, err := os.Open("/proc/thread-self/ns/net")
	if err == nil {
		defer own.Close()
		err = unix.Setns(int(n.file.Fd()), unix.CLONE_NEWNET)
	}
	if err != nil {
		runtime.UnlockOSThread()
		return fmt.Errorf("cannot enter a network namespace: %w", err)
	}
	err = f()
	if back := unix.Setns(int(own.Fd()), unix.CLONE_NEWNET); back != nil {
		return errors.Join(err, back) // the thread stays locked, and ends with its goroutine
	}
	runtime.UnlockOSThread()
	return err
}

func (n netns) is(other netns) bool {
	a, errA := n.file.Stat()
	b, errB := other.file.Stat()
	return errA == nil && errB == nil && os.SameFile(a, b)
}

func (n netns) close() {
	if n.file != nil {
		_ = n.file.Close()
	}
}

func (n netns) script(ctx context.Context, script string, args ...string) error {
	cmd := exec.CommandContext(ctx, "/bin/sh", append([]string{"-c", script, "sh"}, args...)...)
	cmd.Env = []string{"PATH=" + searchPath}
	return n.do(func() error {
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("cannot set up the network: %w: %s", err, bytes.TrimSpace(out))
		}
		return nil
	})
}

// link returns an interface's MTU and its IPv4 address.
func (n netns) link(name string) (mtu int, addr netip.Addr, err error) {
	err = n.do(func() error {
		link, err := net.InterfaceByName(name)
		if err != nil {
			return err
		}
		mtu = link.MTU
		addrs, err := link.Addrs()
		for _, a := range addrs {
			if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().Is4() {
				addr = p.Addr()
			}
		}
		return err
	})
	return mtu, addr, err
}

// connect links the engine to its uplink, and serves DNS, the cluster's registry, the job endpoint,
// and the mirrors and proxies on the host's loopback.
func (k *keeper) connect(ctx context.Context, mtu int) error {
	if err := k.uplink.script(ctx, uplinkScript, strconv.Itoa(k.daemon.process.Pid), strconv.Itoa(mtu)); err != nil {
		return err
	}
	if err := k.net.script(ctx, engineScript, k.cfg.Uplink.Gateway.String()); err != nil {
		return err
	}
	dns, agent := net.JoinHostPort(uplinkAddr, "53"), func() string { return *k.registry.Load() }
	routes := []route{
		{network: "udp", from: k.uplink, listen: dns, to: k.uplink, target: fixed(hostResolver), answer: answerRegistry},
		{network: "tcp", from: k.uplink, listen: dns, to: k.uplink, target: fixed(hostResolver)},
		{network: "tcp", from: k.uplink, listen: net.JoinHostPort(uplinkAddr, "80"), target: agent},
		// BuildKit in Docker 26 falls back to HTTP only if HTTPS gets a plain HTTP answer, not if the port is closed.
		{network: "tcp", from: k.uplink, listen: net.JoinHostPort(uplinkAddr, "443"), target: agent},
		{network: "tcp", from: k.uplink, listen: net.JoinHostPort(uplinkAddr, mirrorref.HubPort), target: agent},
		{network: "tcp", from: k.uplink, listen: uplinkAddr + ":" + jobendpoint.Port, target: agent, wait: jobendpoint.RestartWait},
	}
	for _, addr := range k.cfg.Settings.loopback() {
		routes = append(routes, route{network: "tcp", from: k.net, listen: addr, target: fixed(addr)})
	}
	for _, r := range routes {
		if _, err := k.relays.start(r); err != nil {
			return err
		}
	}
	return k.serveFallback()
}

// answerRegistry answers a DNS query for the cluster's registry or the job endpoint, and returns nil for any other.
func answerRegistry(query []byte) []byte {
	var p dnsmessage.Parser
	header, err := p.Start(query)
	if err != nil {
		return nil
	}
	q, err := p.Question()
	if name := strings.ToLower(q.Name.String()); err != nil || name != ci.RegistryHost+"." && name != jobendpoint.Host+"." {
		return nil
	}
	reply := dnsmessage.Message{
		Header: dnsmessage.Header{
			ID: header.ID, Response: true, Authoritative: true, RecursionDesired: header.RecursionDesired, RecursionAvailable: true,
		},
		Questions: []dnsmessage.Question{q},
	}
	if q.Type == dnsmessage.TypeA {
		reply.Answers = []dnsmessage.Resource{{
			Header: dnsmessage.ResourceHeader{Name: q.Name, Class: dnsmessage.ClassINET, TTL: 600},
			Body:   &dnsmessage.AResource{A: netip.MustParseAddr(uplinkAddr).As4()},
		}}
	}
	packed, _ := reply.Pack() // without it, the query is forwarded
	return packed
}
