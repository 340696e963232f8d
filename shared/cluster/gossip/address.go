package gossip

import (
	"net"
	"net/netip"
	"os"
	"path/filepath"
)

// nic is a network interface with the addresses of it that others may use.
type nic struct {
	bridge bool // as that of the Docker engine, whose addresses no other host reaches
	addrs  []netip.Addr
}

// advertised is the address that others are told for a socket that listens at all of them: ""
// where memberlist finds it, which is the private one that the way out has. That has none on
// a host of the internet, and memberlist would tell a bridge's, or fail.
func advertised() string {
	return choose(wayOut(), nics())
}

func choose(out netip.Addr, all []nic) string {
	if private(out) {
		return ""
	}
	for _, n := range all {
		for _, ip := range n.addrs {
			if !n.bridge && private(ip) {
				return ip.String()
			}
		}
	}
	if out.IsValid() {
		return out.String()
	}
	return ""
}

// carrier is what providers share among their customers (RFC 6598): private, too.
var carrier = netip.MustParsePrefix("100.64.0.0/10")

func private(ip netip.Addr) bool { return ip.IsPrivate() || carrier.Contains(ip) }

// wayOut is this host's address on the way to the internet; invalid where there is none.
func wayOut() netip.Addr {
	conn, err := net.Dial("udp4", "192.0.2.1:9") // sends nothing
	if err != nil {
		return netip.Addr{}
	}
	defer func() { _ = conn.Close() }()
	at, err := netip.ParseAddrPort(conn.LocalAddr().String())
	if err != nil {
		return netip.Addr{}
	}
	return at.Addr()
}

func nics() (all []nic) {
	found, err := net.Interfaces()
	if err != nil {
		return nil
	}
	for _, i := range found {
		addrs, err := i.Addrs()
		if err != nil || i.Flags&net.FlagUp == 0 {
			continue
		}
		_, err = os.Stat(filepath.Join("/sys/class/net", i.Name, "bridge"))
		n := nic{bridge: err == nil}
		for _, a := range addrs {
			if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().Is4() && p.Addr().IsGlobalUnicast() {
				n.addrs = append(n.addrs, p.Addr())
			}
		}
		all = append(all, n)
	}
	return all
}
