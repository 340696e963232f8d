package dockerproxy

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/versions"

	"github.com/slipway-ci/slipway/agent/builds/engineapi"
)

// engineTraits are the faults of an engine that the proxy works around.
type engineTraits struct {
	// skipsEqualFiles is set for the containerd store. See contexttimes.go.
	skipsEqualFiles bool
	// racesForNames is set if a BuildKit build fails with "already exists" when another request creates its name at the same moment.
	racesForNames bool
}

// engineInfo is a part of the response to GET /info.
type engineInfo struct {
	ServerVersion string
	DriverStatus  [][]string
}

func (i engineInfo) traits() engineTraits {
	containerd := slices.ContainsFunc(i.DriverStatus, func(row []string) bool {
		return strings.Contains(strings.Join(row, " "), "io.containerd.snapshotter")
	})
	return engineTraits{skipsEqualFiles: containerd, racesForNames: containerd && versions.LessThan(i.ServerVersion, "29.3")}
}

// traits asks the engine once. Without an answer, it assumes every fault.
func (p *Proxy) traits(ctx context.Context) engineTraits {
	known := p.knownTraits.Load()
	if known != nil {
		return *known
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	var info engineInfo
	err := p.engine.Call(ctx, engineapi.Request{Method: http.MethodGet, Path: "/info"}, &info)
	if err != nil {
		return engineTraits{skipsEqualFiles: true, racesForNames: true}
	}
	p.knownTraits.Store(new(info.traits()))
	return info.traits()
}
