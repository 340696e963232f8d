package agent

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"

	"github.com/slipway-ci/slipway/agent/network/proxy"
	"github.com/slipway-ci/slipway/shared/network/hostnet"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/version"
)

// helperBuild identifies the gateway and the service proxy that this agent needs. They outlive it, and read the
// network setting only at their start, so a changed setting replaces them as an upgrade does.
func helperBuild() string { return version.String() + hostnet.Current().Revision() }

// newProxy returns the client of this host's service proxy. Gossip must have started.
func (a *agent) newProxy() *proxy.Client {
	return proxy.NewClient(proxy.Config{
		Dir: a.cfg.Dir, Agent: a.id(), Build: helperBuild(), Command: a.cfg.ProxyCommand, RunAsRoot: a.runAsRoot,
		Settings: proxySettings(a.cfg.Proxy, a.cfg.GossipBind, a.gossip.Addr()), Log: a.cfg.Log,
		CloudCredentials: func(ctx context.Context, key service.Key) (*service.CloudCredentials, error) {
			return a.session.CloudCredentials(ctx, key) // the session is created later
		},
	})
}

// proxySettings takes the addresses that the operator has left out from gossip. A
// fleet that gossips on loopback opens no port to the network.
func proxySettings(s proxy.Settings, gossipBind, gossipAddr string) proxy.Settings {
	if bind, err := netip.ParseAddrPort(gossipBind); err == nil && bind.Addr().IsLoopback() && !s.Listen.IsValid() {
		s.Listen = bind.Addr()
	}
	switch {
	case s.Advertise != "":
	case s.Listen.IsValid() && !s.Listen.IsUnspecified():
		s.Advertise = s.Listen.String()
	default:
		s.Advertise, _, _ = net.SplitHostPort(gossipAddr) // always HOST:PORT
	}
	return s
}

// runAsRoot runs a script that changes the host's firewall. An agent that is not root uses the Docker engine.
func (a *agent) runAsRoot(ctx context.Context, script string) error {
	switch {
	case os.Geteuid() == 0:
		return proxy.RunScript(ctx, script)
	case a.runtimes.engine == nil:
		return errors.New("the agent is not root and has no Docker engine")
	}
	return a.runtimes.engine.ConfigureHostNetwork(ctx, script)
}
