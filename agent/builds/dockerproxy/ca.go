package dockerproxy

import (
	"context"
	"net/http"

	"github.com/slipway-ci/slipway/agent/network/containerca"
	"github.com/slipway-ci/slipway/shared/network/hostnet"
)

// patchCA adds the variables of the host's private CA to a container that can take its files.
func (p *Proxy) patchCA(ctx context.Context, o, host *object, version string) error {
	n := hostnet.Current()
	if n.CAFile == "" {
		return nil
	}
	for _, readOnly := range host.values("ReadonlyRootfs") {
		if string(readOnly) == "true" {
			return nil
		}
	}
	err := p.resolveTargets(ctx, *o, host, version)
	if err != nil { // most engines take the files anyway
		p.cfg.Log.Warn("cannot follow the links above a container's mounts", "error", err)
	}
	environ, err := list[string](*o, "Env")
	if err != nil {
		return err
	}
	return o.setAny("Env", containerca.Environ(n, environ))
}

// installCA writes those files if r starts a container. One that is created only to export its files stays unchanged.
func (p *Proxy) installCA(r *http.Request) {
	start := startPath.FindStringSubmatch(r.URL.Path)
	if r.Method != http.MethodPost || start == nil {
		return
	}
	err := containerca.Install(r.Context(), p.api, hostnet.Current(), start[2])
	if err != nil { // most containers need no certificates, and the engine reports a missing container
		p.cfg.Log.Warn("a step's container starts without the private CA", "container", start[2], "error", err)
	}
}
