package supervisor

import (
	"github.com/slipway-ci/slipway/agent/runs/optional"
	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/wire"
)

// extensions are the optional interfaces of Deps. A field is nil if the dependency lacks it.
type extensions struct {
	credentialWorkspaces CredentialWorkspaces
	workspaceLinker      optional.WorkspaceLinker
	workspaceIndexer     optional.WorkspaceIndexer
	workspaceCarrier     optional.WorkspaceCarrier[wire.Assignment]
	remoteCaches         RemoteCaches
	earlyCaches          EarlyCaches
	versionedCaches      optional.VersionedCaches
	maskingStore         MaskingStore
	jobStore             optional.JobStore
	toolCacheEndpoints   optional.ToolCacheEndpoints
	toolCacheExplainer   optional.ToolCacheExplainer
	resultCounter        optional.ResultCounter
	layerFetcher         optional.LayerFetcher[wire.Assignment]
	runtimes             map[string]runtimeExtensions // by executor
}

// runtimeExtensions are those of one runtime.
type runtimeExtensions struct {
	aliasProber     optional.AliasProber
	imagePuller     optional.ImagePuller
	startPreventer  optional.StartPreventer
	healthInspector optional.HealthInspector
	serviceRunner   runtime.ServiceRunner
	serviceFollower runtime.ServiceFollower
	diskMeter       runtime.DiskMeter
	sampler         runtime.Sampler
	sweeper         runtime.Sweeper
}

func extensionsOf(d Deps) extensions {
	e := extensions{
		credentialWorkspaces: as[CredentialWorkspaces](d.Workspaces),
		workspaceLinker:      as[optional.WorkspaceLinker](d.Workspaces),
		workspaceIndexer:     as[optional.WorkspaceIndexer](d.Workspaces),
		workspaceCarrier:     as[optional.WorkspaceCarrier[wire.Assignment]](d.Caches),
		remoteCaches:         as[RemoteCaches](d.Caches),
		earlyCaches:          as[EarlyCaches](d.Caches),
		versionedCaches:      as[optional.VersionedCaches](d.Caches),
		maskingStore:         as[MaskingStore](d.Store),
		jobStore:             as[optional.JobStore](d.Store),
		toolCacheEndpoints:   as[optional.ToolCacheEndpoints](d.Doors),
		toolCacheExplainer:   as[optional.ToolCacheExplainer](d.Doors),
		resultCounter:        as[optional.ResultCounter](d.Engines),
		layerFetcher:         as[optional.LayerFetcher[wire.Assignment]](d.Engines),
		runtimes:             map[string]runtimeExtensions{},
	}
	for executor, rt := range d.Runtimes {
		e.runtimes[executor] = runtimeExtensions{
			aliasProber:     as[optional.AliasProber](rt),
			imagePuller:     as[optional.ImagePuller](rt),
			startPreventer:  as[optional.StartPreventer](rt),
			healthInspector: as[optional.HealthInspector](rt),
			serviceRunner:   as[runtime.ServiceRunner](rt),
			serviceFollower: as[runtime.ServiceFollower](rt),
			diskMeter:       as[runtime.DiskMeter](rt),
			sampler:         as[runtime.Sampler](rt),
			sweeper:         as[runtime.Sweeper](rt),
		}
	}
	return e
}

// as returns nil if a dependency does not implement the interface T.
func as[T any](dependency any) T {
	extended, _ := dependency.(T)
	return extended
}

// runtimeOf returns the extensions of the runtime that runs an assignment.
func (e *extensions) runtimeOf(a *wire.Assignment) runtimeExtensions {
	return e.runtimes[executorOf(&a.Step)]
}
