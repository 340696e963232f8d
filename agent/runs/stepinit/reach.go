package stepinit

import (
	"context"
	"net"
	"net/netip"
	"time"
)

// ReachVerb is the subcommand that tests connectivity from a container. It connects to the TCP
// address in the second argument, such as 172.18.0.1:80, and exits with 0 on success and Unreached
// otherwise.
const (
	ReachVerb = "reach"
	Unreached = 1
)

// reachTimeout bounds the connection, because a firewall may drop packets silently.
const reachTimeout = 2 * time.Second

// Reach implements ReachVerb.
func Reach(address string) (bool, error) {
	target, err := netip.ParseAddrPort(address)
	if err != nil {
		return false, err
	}
	dialer := net.Dialer{Timeout: reachTimeout}
	c, err := dialer.DialTCP(context.Background(), "tcp", netip.AddrPort{}, target) // Dial would link a DNS resolver
	if err != nil {
		return false, nil //nolint:nilerr // a failed connection is a result
	}
	return true, c.Close()
}
