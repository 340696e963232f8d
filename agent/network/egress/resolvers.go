package egress

import (
	"encoding/json"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/service"
)

// Resolvers returns the rules that let containers use the host's DNS servers. Docker forwards their queries
// from the container's own address: to the servers of daemon.json, or else to those of resolv.conf. If that
// has only systemd's stub, Docker reads the servers behind it.
func Resolvers() []service.EgressRule {
	var daemon struct{ DNS []string }
	data, _ := os.ReadFile("/etc/docker/daemon.json") // each of these files is optional
	_ = json.Unmarshal(data, &daemon)
	servers := daemon.DNS
	for _, path := range []string{"/etc/resolv.conf", "/run/systemd/resolve/resolv.conf"} {
		data, _ := os.ReadFile(path)
		servers = append(servers, nameservers(string(data))...)
	}
	return resolverRules(servers)
}

func nameservers(resolvConf string) (servers []string) {
	for line := range strings.Lines(resolvConf) {
		fields := strings.Fields(line)
		if len(fields) >= 2 && fields[0] == "nameserver" {
			servers = append(servers, fields[1])
		}
	}
	return servers
}

func resolverRules(servers []string) (rules []service.EgressRule) {
	const port = 53
	slices.Sort(servers)
	for _, server := range slices.Compact(servers) {
		address, err := netip.ParseAddr(server)
		if err != nil || !address.Is4() || address.IsLoopback() {
			continue
		}
		rules = append(rules, service.Destination("udp", server, port), service.Destination("tcp", server, port))
	}
	return rules
}
