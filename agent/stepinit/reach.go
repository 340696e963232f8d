package stepinit

import (
	"context"
	"net"
	"net/netip"
	"time"
)

// ReachVerb has an init connect to the address of its second argument, as 172.18.0.1:80, and
// end with 0 when something answers there, and with Unreached when nothing does: a container
// tells so what it reaches.
const (
	ReachVerb = "reach"
	Unreached = 1
)

// reachWait is how long the other side may take; a firewall may say nothing at all.
const reachWait = 2 * time.Second

// Reach does what ReachVerb says.
func Reach(address string) (bool, error) {
	target, err := netip.ParseAddrPort(address)
	if err != nil {
		return false, err
	}
	dialer := net.Dialer{Timeout: reachWait}
	c, err := dialer.DialTCP(context.Background(), "tcp", netip.AddrPort{}, target) // Dial would link a DNS resolver
	if err != nil {
		return false, nil //nolint:nilerr // that is the answer
	}
	return true, c.Close()
}
