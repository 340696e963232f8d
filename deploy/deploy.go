// Package deploy holds what is installed on hosts beside the program, so that
// every coordinator can hand it out.
package deploy

import _ "embed" // of the files below

var (
	// InstallScript makes a host an agent or a coordinator. Its @...@ are filled in by who serves it.
	//go:embed install.sh
	InstallScript string
	// AgentUnit is the systemd unit of an agent.
	//go:embed systemd/slipway-agent.service
	AgentUnit string
	// CoordinatorUnit is the systemd unit of a coordinator.
	//go:embed systemd/slipway-coordinator.service
	CoordinatorUnit string
	// CreateUserScript creates the user and group of CoordinatorUnit, unless they exist.
	//go:embed packages/preinstall.sh
	CreateUserScript string
)
