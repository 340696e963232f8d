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
	// environment's gates have passed, and for an attempt after a passed deploy step. No API
	// caller can set it.
	Granted bool `json:",omitempty"`
}

// Attachment tells an agent which service's network a step joins.
type Attachment struct {
	Target Target
	Peers  []string `json:",omitempty"` // names
	// NeedsEgress forbids a start before the host has the route with the service's egress rules.
	NeedsEgress bool `json:",omitempty"`
}

// String describes the target, as in "service api in beta".
func (t Target) String() string {
	text := "service " + t.Service + " in " + t.Environment
	if t.Sandbox != "" {
		return "sandbox " + t.Sandbox + " of " + text
	}
	return text
}

// DeploymentSecret returns the key of a deployment's secret in Credentials.Secrets. It differs
// from every name that a step can ask for itself.
func DeploymentSecret(name string) string { return name + " of the deployment" }
