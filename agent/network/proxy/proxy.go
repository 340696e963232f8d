// Package proxy carries the traffic of hosted services: from the public to a
// service, from a service to its peers, and between hosts.
//
// Serve is the proxy. It normally runs as a process of its own and reads only its
// directory, so it needs neither the agent nor a coordinator. Client is the
// agent's side: it starts, adopts and replaces that process. See DESIGN.md.
package proxy

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"

	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	defaultHTTPPort  = 7080
	defaultHTTPSPort = 7443
	defaultMeshPort  = 7075
	// peerPort is opened on the gateway address of each service network. Subnets
	// are unique on a machine, so several proxies can use the same port.
	peerPort = 7074
)

// The files in the proxy's directory.
const (
	setupFile  = "setup.json"
	tableFile  = "table.json"
	cloudFile  = "cloud.json"
	portsFile  = "ports.json"
	keyFile    = "key.pem"
	logFile    = "proxy.log"
	startLock  = "start.lock"
	socketFile = "control.sock"
)

// Settings is the operator's configuration of a proxy.
type Settings struct {
	// Listen is the address of the public and mesh ports; the zero value is every address.
	Listen netip.Addr
	// Advertise is the host name or address at which other proxies reach this one.
	Advertise string
	// A zero port means the default port if it is free, and otherwise any free
	// port. The proxy keeps its choice across restarts.
	HTTPPort, HTTPSPort, MeshPort int
	// TrustedProxies are the load balancers whose forwarding headers are kept.
	TrustedProxies []netip.Prefix
	// TrustedHeaders are the forwarding headers that those load balancers set, from ParseTrustedHeader.
	// Empty means defaultTrustedHeaders.
	TrustedHeaders []string `json:",omitempty"`
	// AllowExternal are otherwise forbidden addresses that external peers may have.
	AllowExternal []netip.Prefix
}

// setup is the content of setupFile. A running proxy with another setup is replaced.
type setup struct {
	Agent    ci.AgentID
	Build    string
	Settings Settings
}

func readJSON(dir, name string, v any) error {
	data, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		return err
	}
	if err := json.Unmarshal(data, v); err != nil {
		return fmt.Errorf("cannot parse %s: %w", filepath.Join(dir, name), err)
	}
	return nil
}

func contains(prefixes []netip.Prefix, ip netip.Addr) bool {
	for _, p := range prefixes {
		if p.Contains(ip) {
			return true
		}
	}
	return false
}
