package supervisor

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/network/hostnet"
	"github.com/slipway-ci/slipway/shared/wire"
)

func TestNetworkFor(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*wire.Assignment)
		want   string
	}{
		{"container", func(*wire.Assignment) {}, "http://u:pw@172.18.0.1:3128"},
		{"process", func(a *wire.Assignment) { a.Step.Image = "" }, "http://u:pw@localhost:3128"},
		{"restricted", func(a *wire.Assignment) { a.Restricted = true }, "http://172.18.0.1:3128"},
		{"fork", func(a *wire.Assignment) { a.Trust = ci.TrustUntrusted }, "http://172.18.0.1:3128"},
		{"no network", func(a *wire.Assignment) { a.Step.Network = ci.NetworkNone }, ""},
		{"egress rules", func(a *wire.Assignment) { a.Step.Attachment = &ci.Attachment{NeedsEgress: true} }, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			a := &wire.Assignment{Trust: ci.TrustMember, Step: ci.Step{Image: "box"}}
			c.change(a)
			got := networkFor(hostnet.Network{Proxy: "http://u:pw@localhost:3128"}, a, "172.18.0.1").Proxy
			if got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestForkSharesNoResultThatSawTheProxyPassword(t *testing.T) {
	host := hostnet.Network{Proxy: "http://ci:password@proxy.example:3128"}
	conditions := func(trust ci.Trust) string {
		e := &Entry{Assignment: wire.Assignment{Trust: trust, ToolCaches: []ci.ToolCacheGrant{{Tool: "go"}}}}
		e.Assignment.Step.Executor = ci.ExecutorProcess
		return toolContext(e, networkFor(host, &e.Assignment, ""))
	}
	if conditions(ci.TrustProtected) == conditions(ci.TrustUntrusted) {
		t.Errorf("both have the conditions %s", conditions(ci.TrustProtected))
	}
}
