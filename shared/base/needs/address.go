package needs

import (
	"net"
	"os"
	"testing"
)

// HostAddress returns an address of the test's own network namespace that containers can reach. A server on it
// is exposed to nothing else.
func HostAddress(t testing.TB) string {
	t.Helper()
	if os.Getenv("SLIPWAY_TEST_HOST") != "" {
		device, err := net.InterfaceByName("eth0")
		if err != nil {
			t.Fatal(err)
		}
		addresses, _ := device.Addrs() // a failure yields none
		for _, address := range addresses {
			if network, ok := address.(*net.IPNet); ok && network.IP.To4() != nil {
				return network.IP.String()
			}
		}
	}
	missing(t, "root", "the test needs the network of .ci/test-host; run it with make, as root")
	return ""
}
