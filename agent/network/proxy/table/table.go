// Package table defines what an agent tells its proxy, and the names and
// addresses on which the proxy and the service networks must agree.
package table

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"net/netip"

	"github.com/slipway-ci/slipway/shared/service"
)

// Table is everything that the proxy needs to carry traffic. It is stored as
// JSON and read by proxies of other versions, so fields may only be added.
type Table struct {
	Routing   service.Routing
	Networks  []Network  `json:",omitempty"`
	Instances []Instance `json:",omitempty"`
	// Leaving fails the health check of load balancers, because the host is about to be terminated.
	Leaving bool `json:",omitempty"`
}

// Network is the Docker bridge of one service on this host. The proxy treats
// every connection from Subnet as a call by that service.
type Network struct {
	Key     service.Key
	Subnet  netip.Prefix
	Gateway netip.Addr
}

// Instance is a running container on this host. It receives traffic when its
// route lists it as a backend.
type Instance struct {
	ID       service.InstanceID
	Key      service.Key
	IP       netip.Addr
	Port     int
	Protocol service.Protocol
	// Unhealthy and Draining instances receive only requests that no other instance can take.
	Unhealthy bool `json:",omitempty"`
	Draining  bool `json:",omitempty"`
	// Paused has new requests and connections wait, because a backup has frozen the container.
	Paused bool `json:",omitempty"`

	Labels Labels `json:",omitzero"`
}

// BridgePrefix starts the interface name of every service network. The firewall
// rules match it, so they are the same for all networks and agents of a machine.
const BridgePrefix = "slw"

// BridgeName returns the interface name for the service network with this IPv4 subnet.
func BridgeName(subnet netip.Prefix) string {
	return fmt.Sprintf("%s%x", BridgePrefix, subnet.Masked().Addr().AsSlice())
}

// PeerRange contains every PeerAddress. It is reserved address space that no network routes.
const PeerRange = "240.0.0.0/5"

// PeerAddress returns the virtual address that stands for a peer name inside
// containers. Running containers hold it in /etc/hosts, so the function must never change.
func PeerAddress(name string) netip.Addr {
	sum := sha256.Sum256([]byte(name))
	var ip [4]byte
	binary.BigEndian.PutUint32(ip[:], 240<<24|binary.BigEndian.Uint32(sum[:])>>5)
	return netip.AddrFrom4(ip)
}

// ExtraHosts returns the NAME:IP entries with which a container of the named
// service reaches that service and its peers.
func ExtraHosts(name string, peers []service.Peer) []string {
	hosts := []string{name + ":" + PeerAddress(name).String()}
	for _, p := range peers {
		if p.Name != name {
			hosts = append(hosts, p.Name+":"+PeerAddress(p.Name).String())
		}
	}
	return hosts
}
