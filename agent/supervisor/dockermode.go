package supervisor

import "github.com/slipway-ci/slipway/shared/ci"

// dockerMode decides which Docker engine an attempt reaches. A build step gets the host's, and
// checkHostAccess rejects it if the run has no host access.
func dockerMode(a *Assignment) ci.DockerMode {
	if a.Step.Build != nil {
		return ci.DockerHost
	}
	return a.Step.Docker
}
