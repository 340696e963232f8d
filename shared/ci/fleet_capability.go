package ci

import "slices"

// Capability is a feature that an agent declares and a step may require. The
// scheduler never gives a step to an agent that would ignore a part of it.
type Capability string

// The capabilities.
const (
	// CapSecrets: the agent delivers and masks secrets and ID tokens.
	CapSecrets Capability = "secrets"
	// CapRegistryAuth: the agent pulls and pushes with a tenant's registry logins.
	CapRegistryAuth Capability = "registry_auth"
	// CapGitCredentials: the agent checks out with a tenant's git credentials.
	CapGitCredentials Capability = "git_credentials"
	// CapRestricted: the agent can run a step without host access.
	CapRestricted Capability = "restricted"
	// CapCacheHome: the agent resolves ~ in the path of a cache.
	CapCacheHome Capability = "cache_home"
	// CapCacheRemote: the agent saves caches to the bucket and restores them from it.
	CapCacheRemote Capability = "cache_remote"
	// CapInputs: the agent writes artifact manifests and restores inputs.
	CapInputs Capability = "inputs"
	// CapEnvironment: the agent passes SLIPWAY_ENVIRONMENT on. Older agents set it to "".
	CapEnvironment Capability = "environment"
	// CapStepServices: the agent runs a step's services.
	CapStepServices Capability = "step_services"
	// CapServicePorts: the agent forwards ports of a step's localhost to its services.
	CapServicePorts Capability = "service_ports"
	// CapServiceOptions: the agent knows a hosted service's shm and the options of its health
	// check, and keeps an image's VOLUME on the service's volume.
	CapServiceOptions Capability = "service_options"
	// CapSites: the agent's proxy routes by wildcard and path, redirects to HTTPS, and serves tenants' certificates.
	CapSites Capability = "sites"
	// CapEgress: the agent enforces the egress rules of services.
	CapEgress Capability = "egress"
	// CapRunsIn: the agent runs a step on the network of a deployed service.
	CapRunsIn Capability = "runs_in"
	// CapStoreCredentials: the agent can use temporary S3 credentials from the coordinators.
	CapStoreCredentials Capability = "store_credentials"
	// CapPrivateEngine: the agent can start a Docker engine for a tenant.
	CapPrivateEngine Capability = "private_engine"
	// CapRegistry: the agent's engine can pull from the cluster's registry.
	CapRegistry Capability = "registry"
	// CapServiceData: the agent runs the databases of services, keeps them private, and backs up volumes.
	CapServiceData Capability = "service_data"
	// CapBuild: the agent runs build steps.
	CapBuild Capability = "build"
	// CapServiceMetrics: the agent keeps the metrics and access logs of hosted services.
	CapServiceMetrics Capability = "service_metrics"
	// CapProcesses: the agent runs a service's processes, jobs and one-off commands, and knows its args,
	// workdir, files, secrets inside values and aliases of peers.
	CapProcesses Capability = "processes"
	// CapActions: the agent runs the jobs of GitHub Actions workflows.
	CapActions Capability = "actions"
	// CapActionsOnHost: the agent can run those jobs on the host's engine.
	CapActionsOnHost Capability = "actions_on_host"
	// CapActionsSyntax: the agent's runner knows uses: $/PATH, background and parallel steps, and job.workflow_*.
	CapActionsSyntax Capability = "actions_syntax"
	// CapTestSplit: the agent answers `slipway step split`.
	CapTestSplit Capability = "test_split"
	// CapShardChecks: the agent has `slipway step split --list` and `--glob`, and honors RequireResults.
	CapShardChecks Capability = "shard_checks"
	// CapWorkdir: the agent starts a step in its workdir.
	CapWorkdir Capability = "workdir"
	// CapBuildSources: the agent limits a build's context to its sources.
	CapBuildSources Capability = "build_sources"
	// CapNoCache: the agent can run a build step without the layer cache.
	CapNoCache Capability = "no_cache"
	// CapDataCare: the agent verifies backups, archives WAL, moves volumes, and repairs and upgrades databases.
	CapDataCare Capability = "data_care"
	// CapDataInventory: the agent compares a copy of PostgreSQL with its inventory, and archives settings with the WAL.
	CapDataInventory Capability = "data_inventory"
	// CapLivePassword: the agent changes the password of a database without restarting it.
	CapLivePassword Capability = "live_password"
	// CapBeforeOptions: the agent runs a service's `before` command with its args, user and volumes.
	CapBeforeOptions Capability = "before_options"
	// CapCacheRemoval: the agent lists its caches and applies a CacheRemoval.
	CapCacheRemoval Capability = "cache_removal"
	// CapToolCache: the agent serves the caches of build tools.
	CapToolCache Capability = "tool_cache"
	// CapChanges: the agent's proxy sends the requests of a change to its sandboxes.
	CapChanges Capability = "changes"
	// CapSources: the agent limits a step to its sources, withholds variables, and resolves image tags for lookups.
	CapSources Capability = "sources"
	// CapHostCheck: the agent tests its host when a coordinator asks.
	CapHostCheck Capability = "host_check"
	// CapShell: the agent opens shells in steps, and runs the steps of debug runs.
	CapShell Capability = "shell"
	// CapStepOptions: the agent knows a step's after, user and silence_timeout, and `slipway step annotate`.
	CapStepOptions Capability = "step_options"
	// CapCacheVersions: the agent knows snapshot caches, and passes versions of caches and images between the steps of a run.
	CapCacheVersions Capability = "cache_versions"
	// CapBuildPlatforms: the agent builds for a named platform, and pushes an index.
	CapBuildPlatforms Capability = "build_platforms"
)

const capWorkspaces Capability = "workspaces" // workspaces.Capability

// Capabilities lists the capabilities that this version knows.
func Capabilities() []Capability {
	return []Capability{
		CapSecrets, CapRegistryAuth, CapGitCredentials, CapRestricted, CapCacheHome, CapCacheRemote, CapInputs, CapEnvironment,
		CapServicePorts, CapSites, CapBuildSources, CapEgress, CapChanges, CapSources, CapToolCache, CapStepOptions,
		CapStepServices, CapRunsIn, CapStoreCredentials, CapServiceOptions, CapPrivateEngine, CapRegistry, CapBuild,
		CapServiceData, CapCacheRemoval, CapActionsSyntax, CapDataInventory, CapBeforeOptions, CapLivePassword,
		CapServiceMetrics, CapProcesses, CapActions, CapActionsOnHost, CapTestSplit, CapWorkdir, CapNoCache, CapDataCare,
		CapHostCheck, CapShardChecks, CapShell, CapCacheVersions, CapBuildPlatforms,
		capWorkspaces,
		"image_indexes",   // runimage.CapIndexes
		"required_caches", // caches.CapRequired
	}
}

// Requires returns the capabilities that the step's own definition requires. For a step with an
// EngineFallback, FallsBackToHost decides whether it also needs CapPrivateEngine.
func (s *Step) Requires() []Capability {
	var need []Capability
	if len(s.AllSecrets()) > 0 || len(s.IDTokens) > 0 {
		need = append(need, CapSecrets)
	}
	if len(s.RegistryAuth) > 0 {
		need = append(need, CapRegistryAuth)
	}
	if slices.ContainsFunc(s.Caches, CacheSpec.InHome) {
		need = append(need, CapCacheHome)
	}
	if slices.ContainsFunc(s.Caches, func(c CacheSpec) bool { return c.Remote }) {
		need = append(need, CapCacheRemote)
	}
	if len(s.ToolCache) > 0 {
		need = append(need, CapToolCache)
	}
	if len(s.Inputs) > 0 || s.Provides {
		need = append(need, CapInputs)
	}
	if len(s.Services) > 0 {
		need = append(need, CapStepServices)
	}
	if slices.ContainsFunc(s.Services, func(svc StepService) bool { return len(svc.Ports) > 0 }) {
		need = append(need, CapServicePorts)
	}
	if s.RunsIn != "" || s.Attachment != nil {
		need = append(need, CapRunsIn)
	}
	if s.Attachment != nil && s.Attachment.NeedsEgress {
		need = append(need, CapEgress)
	}
	private := s.Docker == DockerPrivate || s.PrivateEngine || s.RunEngine
	if private && s.EngineFallback() == "" {
		need = append(need, CapPrivateEngine)
	}
	if s.Build != nil {
		need = append(need, CapBuild)
	}
	if s.Build != nil && len(s.Build.Sources) > 0 {
		need = append(need, CapBuildSources)
	}
	if s.Build != nil && (s.Build.Platform != "" || len(s.Build.Platforms)+len(s.Build.Images) > 0) {
		need = append(need, CapBuildPlatforms)
	}
	if s.Actions != nil {
		need = append(need, CapActions)
	}
	if s.Actions != nil && len(s.Actions.Features) > 0 {
		need = append(need, CapActionsSyntax)
	}
	if s.splitsTests() {
		need = append(need, CapTestSplit)
	}
	if s.RequireResults || s.usesNewSplitFlags() {
		need = append(need, CapShardChecks)
	}
	if s.Workdir != "" {
		need = append(need, CapWorkdir)
	}
	if len(s.Sources) > 0 || s.SkipIfPassed || len(s.Withheld) > 0 {
		need = append(need, CapSources)
	}
	if s.Debug != nil {
		need = append(need, CapShell)
	}
	if s.After != nil || s.User != "" || s.SilenceTimeout > 0 || s.Annotates {
		need = append(need, CapStepOptions)
	}
	if s.Workspace != "" {
		need = append(need, capWorkspaces)
	}
	if s.usesClusterImage() {
		need = append(need, CapRegistry)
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
