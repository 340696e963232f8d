package egress

import (
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/agent/network/proxy/table"
	"github.com/slipway-ci/slipway/shared/service"
)

// The kernel records blocked destinations in the tables of the hashlimit match. Unlike a packet log, those
// are bounded for each service, need no privilege to read, and fill while no agent runs.
const (
	meterDir  = "/proc/net/ipt_hashlimit"
	meterSize = 1024
	// meterLife is how long a destination stays after its last packet.
	meterLife = 10 * time.Minute
)

// meter is the table of one protocol.
type meter struct{ protocol, match string }

// meters ends with the one that takes all remaining packets.
var meters = []meter{{"tcp", "-p tcp"}, {"udp", "-p udp"}, {"", "-p all"}}

func (m meter) name(subnet netip.Prefix) string { return table.BridgeName(subnet) + "_" + m.protocol }

// readBlocked returns the destinations in the tables of a network.
func readBlocked(subnet netip.Prefix, now time.Time) (blocked []service.BlockedConnection) {
	for _, m := range meters {
		text, _ := os.ReadFile(filepath.Join(meterDir, m.name(subnet))) // absent until the rules are installed
		blocked = append(blocked, parseMeter(string(text), m.protocol, now)...)
	}
	return blocked
}

// parseMeter reads lines such as "598 0.0.0.0:0->192.0.2.7:443 160000 160000 32000", which start with the seconds until their expiry.
func parseMeter(text, protocol string, now time.Time) (blocked []service.BlockedConnection) {
	for line := range strings.Lines(text) {
		fields := strings.Fields(line)
		if len(fields) < 2 {
			continue
		}
		_, destination, _ := strings.Cut(fields[1], "->")
		to, addressErr := netip.ParseAddrPort(destination)
		left, expiryErr := strconv.Atoi(fields[0])
		if addressErr != nil || expiryErr != nil {
			continue
		}
		rule := service.Destination(protocol, to.Addr().String(), to.Port())
		if protocol == "" {
			rule = service.EgressRule{Network: rule.Network}
		}
		age := meterLife - time.Duration(left+1)*time.Second
		blocked = append(blocked, service.BlockedConnection{To: rule, At: now.Add(-max(age, 0)).Unix()})
	}
	return blocked
}
