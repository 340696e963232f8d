package api

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/hostfault"
	"github.com/slipway-ci/slipway/shared/fleet/withheld"
)

// maxUnhealthyNamed bounds the hosts that the cluster's status names.
const maxUnhealthyNamed = 10

// unhealthyPhrase marks the warnings that can quote a step's message.
const unhealthyPhrase = " is unhealthy and takes no steps: "

// unhealthyHostWarnings names the connected hosts that take no steps because of a fault, among those that the caller sees.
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
		switch {
		case cause != "":
			warnings = append(warnings, "agent "+a.Name+unhealthyPhrase+cause)
		case a.Status() == ci.AgentRefusing:
			warnings = append(warnings, fmt.Sprintf("agent %s is refusing steps: %s", a.Name, a.Refuses))
		}
	}
	more := len(warnings) - maxUnhealthyNamed
	if more > 0 {
		warnings = append(warnings[:maxUnhealthyNamed], fmt.Sprintf("%d more agents take no steps; `slipway agent ls` lists them", more))
	}
	return warnings
}

// silentHostWarnings names the hosts that have disconnected without notice or are refused, among those that the caller sees.
func silentHostWarnings(v *state.View, who Caller) (warnings []string) {
	var silent, refused []string
	for _, a := range v.Agents() {
		switch {
		case a.Tenant != "" && !who.sees(a.Tenant):
		case a.Refused():
			refused = append(refused, a.Name)
		case a.Status() == ci.AgentSilent:
			silent = append(silent, a.Name)
		}
	}
	if len(silent) > 0 {
		warnings = append(warnings, "these agents are silent: "+joinHostNames(silent)+"; start them, or use `slipway agent remove`")
	}
	if len(refused) > 0 {
		warnings = append(warnings, "these agents are older than 0.8.0 and cannot connect: "+joinHostNames(refused)+
			"; install the current binary on their hosts. Until then, their proxies can serve replaced releases")
	}
	return warnings
}

func joinHostNames(names []string) string {
	more := len(names) - maxUnhealthyNamed
	if more > 0 {
		names = append(names[:maxUnhealthyNamed], fmt.Sprintf("and %d more", more))
	}
	return strings.Join(names, ", ")
}

// HostWarnings returns the faults of the connected hosts that stay in use, for the cluster's status and its metrics.
func (a *API) HostWarnings(v *state.View) map[ci.AgentID][]string {
	history := a.history.of(v)
	all := map[ci.AgentID][]string{}
	for _, ag := range v.Agents() {
		if ag.Away() || ag.HealthCause() != "" {
			continue
		}
		warnings := history.warningsOf(v, ag)
		if len(warnings) > 0 {
			all[ag.ID] = warnings
		}
	}
	return all
}

// warningsOf returns the faults that a host's agent reports, and those that its attempts show.
func (h *fleetHistory) warningsOf(v *state.View, ag *ci.Agent) []string {
	warnings := ag.Warnings()
	if ag.Refused() {
		warnings = append(warnings, "it "+withheld.TooOld(ag).String())
	}
	blocked := slices.ContainsFunc(v.AttemptsOf(ag.ID), func(ref state.AttemptRef) bool {
		return hostfault.UploadFails(v.Run(ref.Run).Step(ref.Step).Attempt(ref.Attempt))
	})
	if blocked {
		warnings = append(warnings, "its steps cannot finish, because their uploads to the bucket fail")
	}
	if h.warnings[ag.ID] != "" {
		warnings = append(warnings, h.warnings[ag.ID])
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
