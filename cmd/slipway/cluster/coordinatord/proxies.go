package coordinatord

import (
	"net/netip"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/network/clientaddr"
)

// trustedProxies parses trusted_proxies.
func (f *Settings) trustedProxies() ([]netip.Prefix, error) {
	const key = "trusted_proxies"
	networks, err := clientaddr.ParseNetworks(key, f.TrustedProxies)
	if err != nil {
		return nil, err
	}
	for _, network := range networks {
		if network.Bits() == 0 {
			return nil, ci.FieldErrorf(ci.Invalid, key, "%s in %s would let every client choose its address: list only the load balancers", network, key)
		}
	}
	return networks, nil
}
