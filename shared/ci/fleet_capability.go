package ci

import "slices"

// Capability is a feature that an agent declares and a step or a service may require. The scheduler keeps such work
// off the agents that lack it.
//
// To add one, declare its constant, list it in Capabilities, send it from the agent's describe, and return it from a
// Requires method. Do not add it to the baseline.
type Capability string

// The capabilities that depend on the agent's host. Package withheld groups them into features, whose capabilities
// an agent declares together.
const (
	// CapRegistry: the agent's engine can pull from the cluster's registry.
	CapRegistry Capability = "registry"
	// CapPrivateEngine: the agent can start a Docker engine for a tenant.
	CapPrivateEngine Capability = "private_engine"
	// CapImageIndexes: the agent's engines can hold an image with several manifests.
	CapImageIndexes Capability = "image_indexes"

	// CapBuild: the agent runs build steps.
	CapBuild Capability = "build"
	// CapActions: the agent runs the jobs of GitHub Actions workflows.
	CapActions Capability = "actions"
	// CapActionsOnHost: the agent can run those jobs on the host's engine.
	CapActionsOnHost Capability = "actions_on_host"

	// CapDataCare: the agent verifies backups, archives WAL, moves volumes, and repairs and upgrades databases.
	CapDataCare Capability = "data_care"
	// CapDataInventory: the agent compares a copy of PostgreSQL with its inventory, and archives settings with the WAL.
	CapDataInventory Capability = "data_inventory"
	// CapLivePassword: the agent changes the password of a database without restarting it.
	CapLivePassword Capability = "live_password"
)

// CapIncrementalPaths: the agent builds clean after a change outside Step.IncrementalPaths.
const CapIncrementalPaths Capability = "incremental_paths"

// CapSourceLayers: the agent unpacks an upload that has only the changes to another. It needs git for that.
const CapSourceLayers Capability = "source_layers"

// CapForgeRunner: the agent starts the runner programs of GitHub and Gitea.
const CapForgeRunner Capability = "forge_runner"

// These accompany CapBuild. Only coordinators of 0.8.0 require them separately.
const (
	CapBuildSources   Capability = "build_sources"
	CapBuildPlatforms Capability = "build_platforms"
	CapNoCache        Capability = "no_cache"
	CapActionsSyntax  Capability = "actions_syntax"
)

// BaselineCapabilities lists what every supported agent declares, so no work needs to require it. Agents still send
// these names, because coordinators of 0.8.0 require them, and because the state machine checks some in apply.
func BaselineCapabilities() []Capability {
	return []Capability{
		"secrets", "registry_auth", "git_credentials", "restricted", "cache_home", "cache_remote", "inputs", "environment",
		"service_ports", "sites", "egress", "changes", "sources", "tool_cache", "step_options", "step_services", "runs_in",
		"store_credentials", "service_options", "service_data", "cache_removal", "before_options", "service_metrics",
		"processes", "test_split", "workdir", "host_check", "shard_checks", "shell", "cache_versions", "workspaces",
		"required_caches",
	}
}

// Capabilities lists the capabilities that this version knows.
func Capabilities() []Capability {
	return append(BaselineCapabilities(),
		CapRegistry, CapPrivateEngine, CapImageIndexes, CapDataCare, CapDataInventory, CapLivePassword,
		CapBuild, CapActions, CapActionsOnHost, CapBuildSources, CapBuildPlatforms, CapNoCache, CapActionsSyntax,
		CapIncrementalPaths, CapSourceLayers, CapForgeRunner,
	)
}

// TooOld reports whether an agent lacks the baseline, and so is older than 0.8.0. Its Version cannot tell, because
// a build may have any. A coordinator refuses such an agent, and a stored one gets no step or instance.
func (a *Agent) TooOld() bool {
	// 0.8.0 added these two to the baseline. The scheduler calls this too often to check the rest.
	return !slices.Contains(a.Capabilities, "workspaces") || !slices.Contains(a.Capabilities, "required_caches")
}

// Refused reports whether an agent is away and cannot return until it is upgraded. Its host may well be running.
func (a *Agent) Refused() bool { return a.Away() && a.TooOld() }

// UpgradeRemedy ends every refusal of a node that is older than 0.8.0.
const UpgradeRemedy = "stop all nodes and upgrade them together, or upgrade to 0.8.0 first"

// Requires returns the capabilities that an agent needs to run the step. For a step with an EngineFallback,
// FallsBackToHost decides whether it also needs CapPrivateEngine.
func (s *Step) Requires() []Capability {
	var need []Capability
	private := s.Docker == DockerPrivate || s.PrivateEngine || s.RunEngine
	if private && s.EngineFallback() == "" {
		need = append(need, CapPrivateEngine)
	}
	if s.Build != nil {
		need = append(need, CapBuild)
	}
	if s.Actions != nil {
		need = append(need, CapActions)
	}
	if s.ForgeRunner != nil {
		need = append(need, CapForgeRunner)
	}
	if s.usesClusterImage() {
		need = append(need, CapRegistry)
	}
	if len(s.IncrementalPaths) > 0 {
		need = append(need, CapIncrementalPaths)
	}
	return need
}

// TagPrivateEngines is the tag with which an agent says why it lacks CapPrivateEngine: "off", or
// what its host needs, such as "needs-root".
const TagPrivateEngines = "private_engines"

// PrivateEnginesFailing begins TagPrivateEngines while an agent's engines keep failing. The cause follows.
const PrivateEnginesFailing = "failing: "

// PrivateEngineHint ends every refusal of the host's engine.
const PrivateEngineHint = "use `docker: private`, which needs no host access"
