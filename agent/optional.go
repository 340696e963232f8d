package agent

import (
	"github.com/slipway-ci/slipway/agent/runs/logship"
	"github.com/slipway-ci/slipway/agent/runs/optional"
	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/process"
	"github.com/slipway-ci/slipway/agent/runs/supervisor"
	"github.com/slipway-ci/slipway/shared/wire"
)

// An adapter that stopped matching one of the supervisor's optional interfaces would still compile, and turn that feature off.
// supervisor.EarlyCaches is absent, because a commit of versions replaces it.
var (
	_ supervisor.CredentialWorkspaces = workspaces{}
	_ optional.WorkspaceLinker        = workspaces{}
	_ optional.WorkspaceIndexer       = workspaces{}
	_ supervisor.RemoteCaches         = cacheLeases{}
	_ optional.VersionedCaches        = cacheLeases{}
	_ supervisor.MaskingStore         = (*logship.Shipper)(nil)
	_ optional.JobStore               = (*logship.Shipper)(nil)
	_ optional.ToolCacheEndpoints     = stepEndpoints{}
	_ optional.ToolCacheExplainer     = stepEndpoints{}
	_ optional.ResultCounter          = (*privateEngines)(nil)

	_ optional.LayerFetcher[wire.Assignment]     = (*privateEngines)(nil)
	_ optional.WorkspaceCarrier[wire.Assignment] = cacheLeases{}

	_ optional.ImagePuller     = dockerRuntime{}
	_ optional.StartPreventer  = dockerRuntime{}
	_ optional.HealthInspector = dockerRuntime{}
	_ runtime.ServiceRunner    = dockerRuntime{}
	_ runtime.ServiceFollower  = dockerRuntime{}
	_ runtime.DiskMeter        = dockerRuntime{}
	_ runtime.Sampler          = dockerRuntime{}
	_ runtime.Sweeper          = dockerRuntime{}

	_ optional.AliasProber = (*process.Runtime)(nil)
	_ runtime.Sampler      = (*process.Runtime)(nil)
	_ runtime.Sweeper      = (*process.Runtime)(nil)
)
