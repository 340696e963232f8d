// Package egress enforces the egress rules of service networks with iptables, and reads what they have blocked.
//
// The rules are in the PREROUTING chain of the mangle table. That hook sees the address that a container has
// dialed, before Docker translates it, for the host's own addresses as for all others. A DROP there is final,
// whatever Docker's chains say, and whether Docker uses the legacy or the nftables backend.
package egress

import (
	"fmt"
	"net/netip"
	"strings"

	"github.com/slipway-ci/slipway/agent/network/proxy/table"
	"github.com/slipway-ci/slipway/shared/network/hostnet"
	"github.com/slipway-ci/slipway/shared/service"
)

// Network is what is enforced on one service network.
type Network struct {
	Key    service.Key
	Subnet netip.Prefix
	// Open is always allowed.
	Open []service.EgressRule
	// Own applies to each container that is not in Earlier. Nil allows everything.
	Own     *service.Egress
	Earlier []Containers
	// Bounds apply to all containers.
	Bounds []service.Egress
	// Proxies are the addresses of the host's HTTP proxy; see hostnet.AllowsProxy.
	Proxies []netip.AddrPort
}

// Containers are running containers that have other rules than new ones.
type Containers struct {
	Addresses []netip.Addr
	Own       *service.Egress
}

const prelude = `set -e
PATH=$PATH:/usr/local/sbin:/usr/sbin:/sbin:/usr/bin:/bin
mangle() { iptables -w 10 -t mangle "$@"; }
mangle6() { ip6tables -w 10 -t mangle "$@"; }
`

// chainOf returns the name of a network's first chain, which starts the names of its others.
func chainOf(subnet netip.Prefix) string { return "SLIPWAY-" + table.BridgeName(subnet) }

func hook(subnet netip.Prefix) string {
	return "PREROUTING -i " + table.BridgeName(subnet) + " -j " + chainOf(subnet)
}

// hook6 drops all IPv6. Service networks have none, but some engines give containers link-local addresses anyway.
func hook6(subnet netip.Prefix) string {
	return "PREROUTING -i " + table.BridgeName(subnet) + " -j DROP"
}

// ruleset is the input of iptables-restore.
type ruleset struct {
	chains []string
	rules  []string
}

func (r *ruleset) chain(name string) string {
	r.chains = append(r.chains, name)
	return name
}

func (r *ruleset) add(chain, format string, args ...any) {
	r.rules = append(r.rules, "-A "+chain+" "+fmt.Sprintf(format, args...))
}

// allow returns from a chain for the packets that rules match. Only numbers and constants reach the script.
func (r *ruleset) allow(chain string, rules []service.EgressRule) {
	for _, rule := range rules {
		var ports string
		switch rule.Protocol {
		case "":
		case "tcp", "udp":
			ports = fmt.Sprintf(" -p %s --dport %d:%d", rule.Protocol, rule.From, rule.To)
		default:
			continue
		}
		for _, addresses := range rule.Ranges() {
			r.add(chain, "-m iprange --dst-range %s-%s%s -j RETURN", addresses.First, addresses.Last, ports)
		}
	}
}

// installScript replaces the rules of a network in one transaction.
func installScript(n *Network) string {
	r := &ruleset{}
	first := r.chain(chainOf(n.Subnet))
	block := r.chain(first + "-x")
	for _, m := range meters {
		r.add(block, "%s -m conntrack --ctstate NEW -m hashlimit --hashlimit-upto 1/second --hashlimit-mode dstip,dstport --hashlimit-name %s "+
			"--hashlimit-htable-size %d --hashlimit-htable-max %[3]d --hashlimit-htable-expire %d -j DROP",
			m.match, m.name(n.Subnet), meterSize, meterLife.Milliseconds())
		r.add(block, "%s -j DROP", m.match)
	}
	// only returns a chain that blocks what a list does not allow.
	only := func(e *service.Egress) string {
		name := r.chain(fmt.Sprintf("%s-%d", first, len(r.chains)))
		for _, proxy := range n.Proxies {
			if !hostnet.AllowsProxy(e, proxy) {
				r.add(name, "-d %s -p tcp --dport %d -j %s", proxy.Addr(), proxy.Port(), block)
			}
		}
		if e != nil {
			r.allow(name, e.Rules)
			r.add(name, "-j %s", block)
		}
		return name
	}
	// Every packet of an outgoing connection is checked, so new rules also end the connections that they forbid.
	r.add(first, "-m conntrack --ctdir REPLY -j RETURN")
	// The proxy's own rules decide about these two.
	r.add(first, "-d %s -j RETURN", table.PeerRange)
	r.add(first, "-d 169.254.0.0/16 -j RETURN")
	// The first address of the subnet is the host's.
	subnet := service.EgressRule{Network: n.Subnet.String()}.Ranges()[0]
	r.add(first, "-m iprange --dst-range %s-%s -j RETURN", subnet.First+2, subnet.Last-1)
	r.allow(first, n.Open)
	for i := range n.Bounds {
		r.add(first, "-j %s", only(&n.Bounds[i]))
	}
	for _, containers := range n.Earlier {
		own := only(containers.Own)
		for _, address := range containers.Addresses {
			r.add(first, "-s %s -g %s", address, own)
		}
	}
	r.add(first, "-j %s", only(n.Own))

	var b strings.Builder
	b.WriteString(prelude + "iptables-restore -w 10 --noflush <<RULES\n*mangle\n")
	for _, name := range r.chains {
		fmt.Fprintf(&b, ":%s - [0:0]\n", name)
	}
	fmt.Fprintf(&b, "%s\nCOMMIT\nRULES\n", strings.Join(r.rules, "\n"))
	fmt.Fprintf(&b, "mangle -C %[1]s 2>/dev/null || mangle -I %[1]s\n", hook(n.Subnet))
	fmt.Fprintf(&b, "[ ! -e /proc/net/if_inet6 ] || mangle6 -C %[1]s 2>/dev/null || mangle6 -I %[1]s\n", hook6(n.Subnet))
	// Earlier rules may have had more chains. They are numbered without gaps.
	fmt.Fprintf(&b, "n=%d; while mangle -F %[2]s-$n 2>/dev/null; do mangle -X %[2]s-$n || true; n=$((n+1)); done\n", len(r.chains), first)
	return b.String()
}

// removeScript deletes the rules of a network, if it has any.
func removeScript(subnet netip.Prefix) string {
	return prelude + fmt.Sprintf(`rules=$(mangle -S)
chains=$(printf '%%s\n' "$rules" | while read -r verb name rest; do case "$verb $name" in "-N %[1]s"*) echo "$name";; esac; done)
while mangle -D %[2]s 2>/dev/null; do :; done
while mangle6 -D %[3]s 2>/dev/null; do :; done
for name in $chains; do mangle -F "$name"; done
for name in $chains; do mangle -X "$name"; done
`, chainOf(subnet), hook(subnet), hook6(subnet))
}

// checkScript fails if a reload of the firewall has deleted the rules of a network.
func checkScript(subnets []netip.Prefix) string {
	var b strings.Builder
	b.WriteString(prelude + "rules=$(mangle -S PREROUTING)\n" +
		"rules6=; [ ! -e /proc/net/if_inet6 ] || rules6=$(mangle6 -S PREROUTING)\n" +
		`has() { case "$1" in "" | *"$2"*) ;; *) exit 1;; esac; }` + "\n")
	for _, subnet := range subnets {
		fmt.Fprintf(&b, "has \"$rules\" %s; has \"$rules6\" %s\n", chainOf(subnet), table.BridgeName(subnet))
	}
	return b.String()
}
