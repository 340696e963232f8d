//go:build e2e

package zones

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// network is a star: every host is a namespace with one line to the hub, which is
// where the tests are, and the hub passes packets on. So a fault is a rule of the
// hub's, and hosts see what they would see of a broken wire: nothing.
type network struct {
	hosts []*host
}

// host is one namespace.
type host struct {
	name, zone, addr string
	number           int
}

// hub is the tests' own address.
const hub = "10.77.0.1"

// zoneNet are the addresses of a zone.
func zoneNet(zone string) string { return fmt.Sprintf("10.77.%d.0/24", 1+strings.Index("abcs", zone)) }

// star is the one network of this process.
var star *network

// newNetwork opens the hub, unless it is open.
func newNetwork(t testing.TB) *network {
	t.Helper()
	if star != nil {
		return star
	}
	run(t, "ip", "link", "set", "lo", "up")
	run(t, "ip", "addr", "add", hub+"/32", "dev", "lo")
	for name, value := range map[string]string{"ip_forward": "1", "conf/all/rp_filter": "0", "conf/default/rp_filter": "0"} {
		if err := os.WriteFile("/proc/sys/net/ipv4/"+name, []byte(value), 0); err != nil {
			t.Fatal(err)
		}
	}
	star = &network{}
	return star
}

// add makes a host in a zone and connects it.
func (n *network) add(t testing.TB, name, zone string) *host {
	t.Helper()
	h := &host{name: name, zone: zone, number: len(n.hosts) + 2}
	h.addr = strings.Replace(zoneNet(zone), "0/24", fmt.Sprint(h.number), 1)
	n.hosts = append(n.hosts, h)
	run(t, "ip", "netns", "add", name)
	run(t, "ip", "link", "add", h.wire(), "type", "veth", "peer", "name", "eth0", "netns", name)
	run(t, "ip", "link", "set", h.wire(), "up")
	run(t, "ip", "route", "add", h.addr+"/32", "dev", h.wire(), "src", hub)
	for _, args := range [][]string{
		{"link", "set", "lo", "up"},
		{"addr", "add", h.addr + "/32", "dev", "eth0"},
		{"link", "set", "eth0", "up"},
		{"route", "add", hub, "dev", "eth0"},
		{"route", "add", "default", "via", hub},
	} {
		run(t, "ip", append([]string{"-n", name}, args...)...)
	}
	return h
}

func (h *host) wire() string { return "w-" + h.name }

// command is a command on the host; its process is the command's own.
func (h *host) command(name string, args ...string) *exec.Cmd {
	if h.addr == hub {
		return exec.Command(name, args...)
	}
	return exec.Command("nsenter", append([]string{"--net=/run/netns/" + h.name, "--", name}, args...)...)
}

// dies kills every process on the host at once.
func (h *host) dies(t testing.TB) {
	t.Helper()
	if h.addr == hub { // it has the tests too, so their clean-up ends its processes
		return
	}
	own, err := os.Stat("/run/netns/" + h.name)
	if err != nil {
		t.Fatal(err)
	}
	for killed := 1; killed > 0; { // what is killed may have begun another meanwhile
		killed = 0
		all, _ := filepath.Glob("/proc/[0-9]*/ns/net") // the pattern is good
		for _, path := range all {
			pid, err := strconv.Atoi(strings.Split(path, "/")[2])
			if at, gone := os.Stat(path); err == nil && gone == nil && os.SameFile(own, at) && syscall.Kill(pid, syscall.SIGKILL) == nil {
				killed++
			}
		}
	}
}

// way is the direction in which packets are dropped, as the host sees it.
type way int

const (
	out way = 1 << iota
	in
	both = out | in
)

// cut drops the packets between a host and others, or everybody when none is named.
func (n *network) cut(t testing.TB, h *host, w way, others ...*host) {
	t.Helper()
	peers := [][2][]string{{}}
	if len(others) > 0 {
		peers = nil
		for _, o := range others {
			peers = append(peers, [2][]string{{"-d", o.addr}, {"-s", o.addr}})
		}
	}
	for _, p := range peers {
		if w&out != 0 {
			run(t, "iptables", append([]string{"-w", "-t", "raw", "-A", "PREROUTING", "-i", h.wire(), "-j", "DROP"}, p[0]...)...)
		}
		if w&in != 0 {
			run(t, "iptables", append([]string{"-w", "-t", "mangle", "-A", "POSTROUTING", "-o", h.wire(), "-j", "DROP"}, p[1]...)...)
		}
	}
}

// cutZone cuts all lines that lead out of a zone; within it hosts hear each other.
func (n *network) cutZone(t testing.TB, zone string) {
	t.Helper()
	for _, h := range n.hosts {
		if h.zone == zone {
			run(t, "iptables", "-w", "-t", "raw", "-A", "PREROUTING", "-i", h.wire(), "!", "-d", zoneNet(zone), "-j", "DROP")
			run(t, "iptables", "-w", "-t", "mangle", "-A", "POSTROUTING", "-o", h.wire(), "!", "-s", zoneNet(zone), "-j", "DROP")
		}
	}
}

// heal ends all cuts.
func (n *network) heal(t testing.TB) {
	t.Helper()
	run(t, "iptables", "-w", "-t", "raw", "-F")
	run(t, "iptables", "-w", "-t", "mangle", "-F")
}

// run runs a program that must succeed.
func run(t testing.TB, name string, args ...string) {
	t.Helper()
	if text, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, text)
	}
}
