package coordinatord

import (
	"net/netip"

	"github.com/slipway-ci/slipway/shared/ci"
)

// notifyNetworks parses notify.allow_networks. A single address is a network of one.
func (f *Settings) notifyNetworks() (networks []netip.Prefix, _ error) {
	for _, text := range f.Notify.AllowNetworks {
		network, err := netip.ParsePrefix(text)
		if addr, addrErr := netip.ParseAddr(text); addrErr == nil {
			network, err = addr.Unmap().Prefix(addr.Unmap().BitLen())
		}
		if err != nil {
			return nil, ci.FieldErrorf(ci.Invalid, "notify.allow_networks", "cannot use %q in notify.allow_networks: it must be an IP address or a network such as 10.1.0.0/16", text)
		}
		networks = append(networks, network)
	}
	return networks, nil
}
