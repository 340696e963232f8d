package api

import (
	"fmt"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// maxUnhealthyNamed bounds the hosts that the cluster's status names.
const maxUnhealthyNamed = 10

// unhealthyHostWarnings names the connected hosts that are broken, among those that the caller sees.
func unhealthyHostWarnings(v *state.View, who Caller) (warnings []string) {
	for _, a := range v.Agents() {
		visible := a.Tenant == "" || who.sees(a.Tenant)
		if !visible || a.Away() {
			continue
		}
		cause := a.HealthCause()
		if w := a.Withdrawal; w != nil && !a.Failing && w.Detail != "" && who.sees(w.Tenant) {
			cause += ": " + w.Detail
		}
		switch engine := a.Tags[ci.TagDockerEngine]; {
		case cause != "":
			warnings = append(warnings, fmt.Sprintf("agent %s is unhealthy and takes no steps: %s", a.Name, cause))
		case engine != "":
			warnings = append(warnings, fmt.Sprintf("agent %s takes no container steps, because its Docker engine is unavailable: %s", a.Name, engine))
		}
	}
	more := len(warnings) - maxUnhealthyNamed
	if more > 0 {
		warnings = append(warnings[:maxUnhealthyNamed], fmt.Sprintf("%d more agents are unhealthy; `slipway agent ls` lists them", more))
	}
	return warnings
}
