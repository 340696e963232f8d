package dockerproxy

import (
	"context"
	"net/http"

	"github.com/slipway-ci/slipway/agent/runs/runtime/bridge"
)

// patchNetwork gives a bridge network the engine's MTU, unless it has its own. Docker applies
// that setting only to its default bridge, so large packets would be lost behind a VPN.
func (p *Proxy) patchNetwork(ctx context.Context, o *object, version string) error {
	driver, err := o.text("Driver")
	if err != nil || (driver != "" && driver != "bridge") {
		return err
	}
	from, err := o.object("ConfigFrom")
	if err != nil {
		return err
	}
	configured, err := from.text("Network")
	if err != nil || configured != "" { // such a network may have no options
		return err
	}
	options, err := o.object("Options")
	if err != nil || len(options.values(bridge.MTUOption)) > 0 {
		return err
	}
	var standard struct{ Options map[string]string }
	err = p.callEngine(ctx, http.MethodGet, version+"/networks/bridge", nil, &standard)
	if _, refused := asEngineError(err); refused {
		return nil // the engine has no default bridge
	}
	mtu := standard.Options[bridge.MTUOption]
	// The default is left out, because it would override the engine's default-network-opts.
	if err != nil || mtu == "" || mtu == "1500" {
		return err
	}
	err = options.setAny(bridge.MTUOption, mtu)
	o.set("Options", options.encode())
	return err
}
