package agentd

import (
	"net"
	"net/netip"
	"os"
	"runtime"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/agent/network/proxy"
	"github.com/slipway-ci/slipway/agent/runs/gateway"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/cluster/daemon"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/network/clientaddr"
	"github.com/slipway-ci/slipway/shared/service"
)

// proxyBallast is allocated and never touched, so it takes no memory. Without it
// the proxy's heap is so small that the garbage collector runs many times a second.
const proxyBallast = 24 << 20

// ProxyCommand returns the hidden command that an agent starts to carry the traffic of services.
func ProxyCommand() *cobra.Command {
	var dir string
	cmd := &cobra.Command{
		Use:    "proxy",
		Short:  "Carry the traffic of an agent's services",
		Hidden: true,
		Args:   cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if dir == "" {
				return cli.Usagef("slipway proxy is started by an agent, with --dir")
			}
			if err := gateway.Detach(); err != nil {
				return err
			}
			_ = os.WriteFile("/proc/self/comm", []byte(proxy.ProcessName), 0) // cosmetic
			defer runtime.KeepAlive(make([]byte, proxyBallast))
			log := gateway.NewLog()
			defer daemon.LogStatsOnSignal(cmd.Context(), log)()
			return proxy.Serve(cmd.Context(), dir, log)
		},
	}
	cmd.Flags().StringVar(&dir, "dir", "", "the proxy's directory")
	return cmd
}

func (p *ProxySettings) parse() (s proxy.Settings, err error) {
	s = proxy.Settings{Advertise: p.Advertise, HTTPPort: p.HTTPPort, HTTPSPort: p.HTTPSPort, MeshPort: p.MeshPort}
	if p.Listen != "" {
		if s.Listen, err = netip.ParseAddr(p.Listen); err != nil {
			return s, ci.FieldErrorf(ci.Invalid, "proxy.listen", "invalid proxy.listen %q: use an IP address without a port", p.Listen)
		}
	}
	if _, _, err := net.SplitHostPort(p.Advertise); err == nil {
		return s, ci.FieldErrorf(ci.Invalid, "proxy.advertise", "invalid proxy.advertise %q: use a host name or an IP address without a port", p.Advertise)
	}
	keys, taken := []string{"proxy.http_port", "proxy.https_port", "proxy.mesh_port"}, map[int]string{}
	for i, port := range []int{p.HTTPPort, p.HTTPSPort, p.MeshPort} {
		switch key := keys[i]; {
		case port < 0 || port > 65535 || port >= service.MinPublicPort && port <= service.MaxPublicPort:
			return s, ci.FieldErrorf(ci.Invalid, key, "invalid %s %d: use a port from 1 to 65535, except %d to %d, which are for TCP services",
				key, port, service.MinPublicPort, service.MaxPublicPort)
		case port != 0 && taken[port] != "":
			return s, ci.FieldErrorf(ci.Invalid, key, "%s and %s are both %d: use different ports", taken[port], key, port)
		default:
			taken[port] = key
		}
	}
	if s.TrustedProxies, err = clientaddr.ParseNetworks("proxy.trusted_proxies", p.TrustedProxies); err != nil {
		return s, err
	}
	if s.TrustedHeaders, err = p.trustedHeaders(); err != nil {
		return s, err
	}
	s.AllowExternal, err = clientaddr.ParseNetworks("proxy.allow_external", p.AllowExternal)
	return s, err
}

func (p *ProxySettings) trustedHeaders() (names []string, err error) {
	const key = "proxy.trusted_headers"
	switch {
	case p.TrustedHeaders != nil && len(p.TrustedHeaders) == 0:
		return nil, ci.FieldErrorf(ci.Invalid, key, "%s is empty: to trust no header, remove it and proxy.trusted_proxies", key)
	case len(p.TrustedHeaders) > 0 && len(p.TrustedProxies) == 0:
		return nil, ci.FieldErrorf(ci.Invalid, key, "%s has no effect without proxy.trusted_proxies: list the load balancers there", key)
	}
	for _, text := range p.TrustedHeaders {
		name, ok := proxy.ParseTrustedHeader(text)
		if !ok {
			return nil, ci.FieldErrorf(ci.Invalid, key, "invalid entry %q in %s: use Forwarded, X-Real-IP or a name such as X-Forwarded-For",
				text, key)
		}
		names = append(names, name)
	}
	return names, nil
}
