package service

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Limits of egress rules.
const (
	MaxEgressRules = 50
	// MaxBlocked is how many blocked destinations a service keeps.
	MaxBlocked = 20
)

// Internet is the network of a rule that stands for all public IPv4 addresses.
const Internet = "internet"

// Egress lists what a service may connect to, beside its peers and resources.
// A nil Egress allows everything, and an empty one nothing.
type Egress struct {
	Rules []EgressRule `json:",omitempty"`
}

// EgressRule allows connections to a network.
type EgressRule struct {
	// Network is an IPv4 network in CIDR notation, or Internet.
	Network string
	// Protocol is tcp or udp. A rule without one allows all protocols, and has no ports.
	Protocol string `json:",omitempty"`
	// From and To are the first and the last port.
	From int `json:",omitempty"`
	To   int `json:",omitempty"`
}

// String returns the rule as a service file has it, such as 10.0.0.0/16:5432.
func (r EgressRule) String() string {
	text := strings.TrimSuffix(r.Network, "/32")
	if r.Protocol == "" {
		return text
	}
	text += ":" + strconv.Itoa(r.From)
	if r.To != r.From {
		text += "-" + strconv.Itoa(r.To)
	}
	if r.Protocol != "tcp" {
		text += "/" + r.Protocol
	}
	return text
}

// String returns the rules as a service file has them.
func (e *Egress) String() string {
	if e == nil {
		return "any"
	}
	if len(e.Rules) == 0 {
		return "none"
	}
	texts := make([]string, len(e.Rules))
	for i, r := range e.Rules {
		texts[i] = r.String()
	}
	return strings.Join(texts, ", ")
}

// IPv4 is an address as a number.
type IPv4 uint32

// String returns the address in dotted decimal notation.
func (a IPv4) String() string {
	return fmt.Sprintf("%d.%d.%d.%d", byte(a>>24), byte(a>>16), byte(a>>8), byte(a))
}

func parseIPv4(text string) (address IPv4, ok bool) {
	for part := range strings.SplitSeq(text, ".") {
		octet, _ := strconv.ParseUint(part, 10, 8) // the comparison below finds every error
		address = address<<8 | IPv4(octet)
	}
	return address, address.String() == text
}

// AddressRange is a range of addresses, with both ends included.
type AddressRange struct{ First, Last IPv4 }

// publicRanges leaves out the private, shared, loopback, link-local, multicast and reserved addresses.
var publicRanges = []AddressRange{
	addressRange("1.0.0.0", "9.255.255.255"),
	addressRange("11.0.0.0", "100.63.255.255"),
	addressRange("100.128.0.0", "126.255.255.255"),
	addressRange("128.0.0.0", "169.253.255.255"),
	addressRange("169.255.0.0", "172.15.255.255"),
	addressRange("172.32.0.0", "192.167.255.255"),
	addressRange("192.169.0.0", "198.17.255.255"),
	addressRange("198.20.0.0", "223.255.255.255"),
}

func addressRange(first, last string) (r AddressRange) {
	r.First, _ = parseIPv4(first)
	r.Last, _ = parseIPv4(last)
	return r
}

// Ranges returns the addresses of the rule's network. An invalid network has none.
func (r EgressRule) Ranges() []AddressRange {
	if r.Network == Internet {
		return slices.Clone(publicRanges)
	}
	text, length, _ := strings.Cut(r.Network, "/")
	address, ok := parseIPv4(text)
	bits, err := strconv.ParseUint(length, 10, 8)
	if !ok || err != nil || bits > 32 {
		return nil
	}
	hostBits := ^IPv4(0) >> bits
	return []AddressRange{{address &^ hostBits, address | hostBits}}
}

// Covers reports whether one of the rules allows everything that another rule does.
func (e *Egress) Covers(other EgressRule) bool {
	return e == nil || slices.ContainsFunc(e.Rules, func(r EgressRule) bool { return r.covers(other) })
}

func (r EgressRule) covers(other EgressRule) bool {
	hasPorts := r.Protocol == other.Protocol && r.From <= other.From && other.To <= r.To
	if r.Protocol != "" && !hasPorts {
		return false
	}
	own := r.Ranges()
	wanted := other.Ranges()
	for _, w := range wanted {
		contains := func(o AddressRange) bool { return o.First <= w.First && w.Last <= o.Last }
		if !slices.ContainsFunc(own, contains) {
			return false
		}
	}
	return len(wanted) > 0
}

// Destination returns the rule that allows only one address and port. No list covers that of an IPv6 address.
func Destination(protocol, address string, port uint16) EgressRule {
	return EgressRule{Network: address + "/32", Protocol: protocol, From: int(port), To: int(port)}
}

// EgressBound is the limit that a policy sets.
type EgressBound struct {
	// Policy names the policy, as in "cluster policy production v3".
	Policy string
	Egress Egress
}

// EgressLimits is what hosts enforce on a service's network. A connection must pass the service's rules and every bound.
type EgressLimits struct {
	// Own has the rules of the newest deployment, which apply to every container from its start.
	Own *Egress `json:",omitempty"`
	// Earlier has the rules of other deployments that still have containers, by number, where they differ.
	Earlier map[int]*Egress `json:",omitempty"`
	Bounds  []EgressBound   `json:",omitempty"`
	// Endpoints are the HOST:PORT of the service's cloud resources, which are always allowed. They are sorted.
	Endpoints []string `json:",omitempty"`
}

// Exceeded returns the first bound that does not cover a rule, or nil. l may be nil.
func (l *EgressLimits) Exceeded(r EgressRule) *EgressBound {
	if l == nil {
		return nil
	}
	for i := range l.Bounds {
		if !l.Bounds[i].Egress.Covers(r) {
			return &l.Bounds[i]
		}
	}
	return nil
}

// EndpointNames returns the host names among Endpoints, which the proxy serves like peers. l may be nil.
func (l *EgressLimits) EndpointNames() (names []string) {
	if l == nil {
		return nil
	}
	for _, endpoint := range l.Endpoints {
		name, _, _ := strings.Cut(endpoint, ":")
		_, isAddress := parseIPv4(name)
		if !isAddress && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// BlockedConnection is a destination that a host has kept a service from.
type BlockedConnection struct {
	// To has one address. Its Protocol is empty for anything but TCP and UDP.
	To EgressRule
	// At is the time of the last packet, in Unix seconds by the host's clock.
	At int64
	// Agent is the name of the host. The state sets it.
	Agent string `json:",omitempty"`
}

// BlockedReport has the connections that a host has recently blocked for one service.
type BlockedReport struct {
	Key         Key
	Connections []BlockedConnection
}
