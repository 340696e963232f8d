package hostprobe

import (
	"net"
	"os"
	"strings"
)

// Uplink returns the interface of the host's default route. Without such a route, it returns the
// routed interface with the smallest MTU, or nil.
func Uplink() *net.Interface {
	routes, _ := os.ReadFile("/proc/net/route") // unreadable routes are no routes
	return uplinkIn(string(routes), net.InterfaceByName)
}

// uplinkIn relies on the kernel to list the preferred default route first.
func uplinkIn(routes string, find func(name string) (*net.Interface, error)) *net.Interface {
	var smallest *net.Interface
	for line := range strings.Lines(routes) {
		name, rest, _ := strings.Cut(line, "\t")
		link, err := find(name)
		switch {
		case err != nil: // the header, or a route without an interface
		case strings.HasPrefix(rest, "00000000"):
			return link
		case smallest == nil || link.MTU < smallest.MTU:
			smallest = link
		}
	}
	return smallest
}
