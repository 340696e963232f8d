package docker

import (
	"encoding/binary"
	"fmt"
	"math/bits"
	"net/netip"
	"strings"
)

// routesFile is the kernel's table of IPv4 routes.
const routesFile = "/proc/net/route"

// directRoutes returns the destinations in the text of routesFile that need no gateway. The engine allocates no range that overlaps one.
func directRoutes(table string) (destinations []netip.Prefix) {
	for line := range strings.Lines(table) {
		var device, flags, references, uses, metric string
		var destination, gateway, mask uint32
		_, err := fmt.Sscanf(line, "%s %x %x %s %s %s %s %x", &device, &destination, &gateway, &flags, &references, &uses, &metric, &mask)
		if err != nil || gateway != 0 || mask == 0 {
			continue
		}
		address := [4]byte(binary.NativeEndian.AppendUint32(nil, destination))
		destinations = append(destinations, netip.PrefixFrom(netip.AddrFrom4(address), bits.OnesCount32(mask)))
	}
	return destinations
}
