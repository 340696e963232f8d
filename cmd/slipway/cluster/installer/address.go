package installer

import (
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
)

// firstAddress guesses where other hosts reach this one: at the private address of the default
// route, else at another private address, else at the default route's. It is invalid if there is none.
func firstAddress() netip.Addr {
	route := defaultRoute()
	if route.IsPrivate() {
		return route
	}
	own := addresses(false)
	i := slices.IndexFunc(own, netip.Addr.IsPrivate)
	switch {
	case i >= 0:
		return own[i]
	case route.IsValid() || len(own) == 0:
		return route
	}
	return own[0]
}

// foundByCoordinator reports whether a coordinator advertises ip without being told. Its node
// port uses the first private address, even Docker's, and its gossip uses the default route.
func foundByCoordinator(ip netip.Addr) bool {
	all := addresses(true)
	i := slices.IndexFunc(all, netip.Addr.IsPrivate)
	return i >= 0 && all[i] == ip && defaultRoute() == ip
}

func defaultRoute() netip.Addr {
	conn, err := net.Dial("udp4", "192.0.2.1:9") // sends nothing
	if err != nil {
		return netip.Addr{}
	}
	defer conn.Close()
	return localAddress(conn)
}

func localAddress(conn net.Conn) netip.Addr {
	local, _ := netip.ParseAddrPort(conn.LocalAddr().String()) // an IP connection has such an address
	return local.Addr().Unmap()
}

// addresses lists the host's IPv4 unicast addresses. With all, it includes bridges and interfaces that are down.
func addresses(all bool) (found []netip.Addr) {
	interfaces, _ := net.Interfaces() // without any, the user is asked for --address
	for _, nic := range interfaces {
		_, err := os.Stat(filepath.Join("/sys/class/net", nic.Name, "bridge"))
		usable := err != nil && nic.Flags&net.FlagUp != 0
		if !usable && !all {
			continue
		}
		assigned, _ := nic.Addrs()
		for _, a := range assigned {
			prefix, err := netip.ParsePrefix(a.String())
			if err == nil && prefix.Addr().Is4() && prefix.Addr().IsGlobalUnicast() {
				found = append(found, prefix.Addr())
			}
		}
	}
	return found
}
