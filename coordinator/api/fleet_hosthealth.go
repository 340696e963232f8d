package api

import (
	"fmt"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/internal/fleet/hostfault"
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

const (
	// A host that cannot be withdrawn gets a warning for minBlames within blameWindow.
	minBlames   = 3
	blameWindow = time.Hour
)

// sparedHosts returns the warnings of the hosts whose latest attempts have failed and then started
// elsewhere, and that stay because too much of their pool is withdrawn.
func sparedHosts(v *state.View, h *fleetHistory, now time.Time) map[ci.AgentID]string {
	warnings := map[ci.AgentID]string{}
	for _, a := range v.Agents() {
		blames := blamesSinceLastStart(h.finished[a.ID], now)
		if blames >= minBlames && a.Status() == ci.AgentReady && v.WithdrawalsLeft(a.Pool) < 1 {
			warnings[a.ID] = fmt.Sprintf("it could not start its last %d steps, which other hosts then started; it stays because at most half of a pool is withdrawn", blames)
		}
	}
	return warnings
}

func blamesSinceLastStart(attempts []stepAttempt, now time.Time) (blames int) {
	var lastStart uint64
	for _, at := range attempts {
		if hostfault.Started(at.Attempt) && !hostfault.Likely(at.Attempt) {
			lastStart = max(lastStart, at.Fence)
		}
	}
	for _, at := range attempts {
		if at.Fence < lastStart || now.Sub(at.FinishedAt) > blameWindow {
			continue
		}
		proves := func(witness *ci.Attempt) bool { return hostfault.Proves(witness, at.Attempt) }
		if slices.ContainsFunc(at.run.Step(at.step).Attempts, proves) {
			blames++
		}
	}
	return blames
}
