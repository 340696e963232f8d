package ci

// RunsIn says where a step runs. The empty value is an ordinary build host.
type RunsIn string

// RunsInEnvironment runs a step on the hosts of an environment, with the network,
// configuration and identity of a deployed service.
const RunsInEnvironment RunsIn = "environment"

// Target is the deployed service that steps with RunsInEnvironment run beside.
type Target struct {
	// Tenant owns the service. Empty means the run's tenant.
	Tenant      TenantID `json:",omitempty"`
	Service     string   `json:",omitempty"`
	Environment string   `json:",omitempty"`
	// Sandbox names a sandbox of the service in Environment. Empty means the service itself.
	Sandbox string `json:",omitempty"`
	// Deployment is the number of the deployment whose configuration and secrets the steps
	// receive. 0 means the current one.
	Deployment int `json:",omitempty"`
	// Granted is set by the server for a verification run that the pipeline starts after the
	// environment's gates have passed. No API caller can set it.
	Granted bool `json:",omitempty"`
}
