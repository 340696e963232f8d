package spec

import (
	"cmp"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/service"
)

const egressForm = "as in 10.20.0.0/16:5432, 192.0.2.7:8125/udp or internet:443"

var (
	egressKeys = keySet{
		what: "an egress rule", known: words(`to ports protocol`),
		hints: map[string]string{"cidr": "did you mean to?", "network": "did you mean to?", "host": "did you mean to?", "port": "did you mean ports?"},
	}
	// egressPorts matches 443, 8000-8100 and 53/udp.
	egressPorts = regexp.MustCompile(`^(\d+)(?:\s*-\s*(\d+))?(?:/(\w+))?$`)
	// unreachableNetworks cannot be opened by a rule.
	unreachableNetworks = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8"), netip.MustParsePrefix("169.254.0.0/16")}
)

// egress reads none, any, or rules. It returns nil for any.
func (p *parser) egress(n *yaml.Node) *service.Egress {
	if isNone(n) {
		return &service.Egress{}
	}
	if n.Kind == yaml.ScalarNode && strings.EqualFold(n.Value, "any") {
		return nil
	}
	out := &service.Egress{}
	for _, item := range oneOrMore(n) {
		for _, rule := range p.egressEntry(item) {
			if !slices.Contains(out.Rules, rule) {
				out.Rules = append(out.Rules, rule)
			}
		}
		if len(out.Rules) > service.MaxEgressRules {
			p.errorf(item, codeLimit, "use wider networks or port ranges", "egress has more than %d combinations of a network and ports", service.MaxEgressRules)
			break
		}
	}
	return out
}

// egressEntry reads NETWORK[:PORTS], { NETWORK: PORTS } or { to, ports, protocol }.
func (p *parser) egressEntry(n *yaml.Node) (rules []service.EgressRule) {
	if n.Kind != yaml.MappingNode {
		return p.egressLine(n)
	}
	m := p.pairs(n, "egress")
	isNetwork := func(key string) bool { return strings.EqualFold(key, service.Internet) || strings.Contains(key, ".") }
	if slices.ContainsFunc(m.list, isNetwork) {
		for _, key := range m.list {
			rules = append(rules, p.egressRules(m.keys[key], oneOrMore(m.vals[key]), "")...)
		}
		return rules
	}
	errors := p.errors
	m = p.mapping(n, egressKeys)
	if !m.has("to") {
		if p.errors == errors {
			p.errorf(n, codeMissing, "as in { to: 10.20.0.0/16, ports: [5432] }", "the egress rule has no network")
		}
		return nil
	}
	var protocol string
	if v := m.at("protocol"); v != nil {
		protocol, _ = p.oneOf(textNode(v, strings.ToLower(v.Value)), "protocol", "tcp", "udp")
	}
	var ports []*yaml.Node
	if v := m.at("ports"); v != nil {
		ports = oneOrMore(v)
	} else if protocol != "" {
		ports = []*yaml.Node{textNode(n, "1-65535")}
	}
	for _, network := range oneOrMore(m.at("to")) {
		if len(rules) <= service.MaxEgressRules {
			rules = append(rules, p.egressRules(network, ports, protocol)...)
		}
	}
	return rules
}

func (p *parser) egressLine(n *yaml.Node) []service.EgressRule {
	if n.ShortTag() == "!!int" {
		p.errorf(n, codeValue, "write NETWORK:"+short(n.Value)+", or quote an entry that has a comma", "the port %s has no network", short(n.Value))
		return nil
	}
	text, ok := p.text(n, "an egress rule")
	if !ok {
		return nil
	}
	network, ports, hasPorts := strings.Cut(text, ":")
	if !hasPorts || strings.Contains(ports, ":") || strings.HasPrefix(ports, "//") {
		return p.egressRules(n, nil, "")
	}
	return p.egressRules(textNode(n, network), []*yaml.Node{textNode(n, ports)}, "")
}

// egressRules returns one rule for each range of ports, or one for all traffic if ports is nil.
func (p *parser) egressRules(to *yaml.Node, ports []*yaml.Node, protocol string) (rules []service.EgressRule) {
	network, ok := p.egressNetwork(to)
	if !ok {
		return nil
	}
	if ports == nil {
		return []service.EgressRule{{Network: network}}
	}
	if len(ports) == 0 {
		p.errorf(to, codeValue, "name a port, or remove ports to allow all", "the list of ports is empty")
	}
	for _, n := range ports {
		text, ok := p.text(n, "a port")
		if !ok {
			continue
		}
		for part := range strings.SplitSeq(text, ",") {
			rule, ok := p.egressPorts(n, strings.TrimSpace(part), protocol)
			if !ok {
				break
			}
			rule.Network = network
			rules = append(rules, rule)
		}
	}
	return rules
}

func (p *parser) egressPorts(n *yaml.Node, text, protocol string) (rule service.EgressRule, ok bool) {
	match := egressPorts.FindStringSubmatch(strings.ToLower(text))
	if match == nil {
		p.errorf(n, codeValue, "write 443, 8000-8100 or 53/udp", "%q is not a port or a range of ports", short(text))
		return rule, false
	}
	if match[2] == "" {
		match[2] = match[1]
	}
	rule.From, _ = strconv.Atoi(match[1])
	rule.To, _ = strconv.Atoi(match[2])
	rule.Protocol = cmp.Or(match[3], protocol, "tcp")
	switch {
	case !validPort(match[1]) || !validPort(match[2]):
		p.errorf(n, codeValue, "", "%s: a port must be from 1 to 65535", short(text))
	case rule.From > rule.To:
		p.errorf(n, codeValue, "write the lower port first", "the range %s is empty", short(text))
	case rule.Protocol != "tcp" && rule.Protocol != "udp":
		p.errorf(n, codeValue, "a rule without ports allows all protocols", "%s: the protocol must be tcp or udp", short(text))
	case protocol != "" && rule.Protocol != protocol:
		p.errorf(n, codeValue, "keep one of them", "%s contradicts protocol: %s", short(text), protocol)
	default:
		return rule, true
	}
	return rule, false
}

func (p *parser) egressNetwork(n *yaml.Node) (string, bool) {
	text, ok := p.text(n, "a network")
	if !ok {
		return "", false
	}
	text = strings.ToLower(strings.TrimSpace(text))
	if text == service.Internet {
		return text, true
	}
	cidr := text
	if !strings.Contains(text, "/") {
		cidr += "/32"
	}
	network, err := netip.ParsePrefix(cidr)
	isUnreachable := func(o netip.Prefix) bool { return o.Bits() <= network.Bits() && o.Contains(network.Addr()) }
	switch {
	case strings.Contains(text, "://") || hostName.MatchString(strings.TrimPrefix(text, "*.")):
		p.errorf(n, codeValue, "list it under peers, as in { name: payments, url: https://api.example.com }, or allow internet:443",
			"egress takes addresses, and %s is a name", short(text))
	case strings.Count(text, ":") > 1:
		p.errorf(n, codeValue, "service networks have only IPv4; write one entry for each network, "+egressForm, "%s is not an IPv4 network", short(text))
	case err != nil:
		p.errorf(n, codeValue, egressForm, "%s is not an IPv4 address or network", short(text))
	case network != network.Masked():
		p.errorf(n, codeValue, "write "+network.Masked().String()+" for the network, or "+network.Addr().String()+" for one address",
			"%s has bits set after its prefix", text)
	case slices.ContainsFunc(unreachableNetworks, isUnreachable):
		p.errorf(n, codeValue, "remove it", "a service cannot reach the host's loopback or link-local address %s", text)
	default:
		return network.String(), true
	}
	return "", false
}
