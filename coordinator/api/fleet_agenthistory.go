package api

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/coordinator/fleet/hosthealth"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	// historyRuns and historySteps bound the scan of the latest runs.
	historyRuns  = 2000
	historySteps = 20000
	// A scan of more than cheapSteps steps is reused for historyReuse, although the state has changed.
	cheapSteps   = 1000
	historyReuse = 5 * time.Second
	// outlierWindow is how long an attempt counts in the comparison of hosts, so that a repaired host loses its warning.
	outlierWindow = 6 * time.Hour
)

// stepAttempt is an attempt with its run and step.
type stepAttempt struct {
	run  *ci.Run
	step string
	*ci.Attempt
}

// fleetHistory is what the cluster's latest runs say about its hosts.
type fleetHistory struct {
	finished map[ci.AgentID][]stepAttempt // in no order
	warnings map[ci.AgentID]string        // of hosts that seem broken and stay in use

	index uint64
	at    time.Time
	steps int
}

// historyCache holds the latest fleetHistory.
type historyCache struct {
	mu   sync.Mutex
	last *fleetHistory
}

// of returns the history in a view, or in a slightly older one. The caller must not change it.
func (c *historyCache) of(v *state.View) *fleetHistory {
	c.mu.Lock()
	defer c.mu.Unlock()
	last := c.last
	recent := last != nil && time.Since(last.at) < historyReuse
	if recent && (last.index == v.Index() || last.steps > cheapSteps) {
		return last
	}
	c.last = readHistory(v, time.Now())
	return c.last
}

func readHistory(v *state.View, now time.Time) *fleetHistory {
	h := &fleetHistory{finished: map[ci.AgentID][]stepAttempt{}, index: v.Index(), at: now}
	runs := 0
	v.RunsDesc("", func(r *ci.Run) bool {
		for _, s := range r.Steps {
			for _, at := range s.Attempts {
				if at.Agent != "" && at.State.Terminal() {
					h.finished[at.Agent] = append(h.finished[at.Agent], stepAttempt{r, s.ID, at})
				}
			}
		}
		runs++
		h.steps += len(r.Steps)
		return runs < historyRuns && h.steps < historySteps
	})
	var compared []hosthealth.Attempt
	for _, ag := range v.Agents() {
		for _, at := range h.finished[ag.ID] {
			if !commandDecided(at.Attempt) || now.Sub(at.FinishedAt) > outlierWindow {
				continue
			}
			step := hosthealth.Step{
				Pool: cmp.Or(ag.Pool, ci.DefaultPool), Tenant: at.run.Tenant, Workflow: at.run.WorkflowID(), Branch: at.run.Source.Branch, ID: at.step,
			}
			compared = append(compared, hosthealth.Attempt{Step: step, Run: at.run.ID, Host: ag.ID, At: at.FinishedAt, Failed: at.State != ci.AttemptSucceeded})
		}
	}
	h.warnings = map[ci.AgentID]string{}
	for id, finding := range hosthealth.Outliers(compared) {
		h.warnings[id] = finding.String()
	}
	maps.Copy(h.warnings, sparedHosts(v, h, now))
	return h
}

// commandDecided reports whether the user's command ran, and its result is that of the attempt.
func commandDecided(at *ci.Attempt) bool {
	switch at.State {
	case ci.AttemptSucceeded:
		return true
	case ci.AttemptFailed, ci.AttemptTimedOut:
		return at.Exited
	default:
		return false
	}
}

// newestFirst returns a host's finished attempts.
func (h *fleetHistory) newestFirst(id ci.AgentID) []stepAttempt {
	return slices.SortedStableFunc(slices.Values(h.finished[id]), func(a, b stepAttempt) int { return b.FinishedAt.Compare(a.FinishedAt) })
}

// counts leaves out canceled attempts, which say nothing about the host.
func (h *fleetHistory) counts(id ci.AgentID) *pb.AttemptCounts {
	counts := &pb.AttemptCounts{}
	for _, at := range h.finished[id] {
		if at.State == ci.AttemptCanceled {
			continue
		}
		counts.Finished++
		if at.State != ci.AttemptSucceeded {
			counts.Failed++
		}
		if at.State == ci.AttemptRejected || at.State == ci.AttemptUnaccepted {
			counts.NotStarted++
		}
	}
	return counts
}

// describeAgent is agentMessage with the warning of a host that seems broken and stays in use.
func (h *fleetHistory) describeAgent(v *state.View, who Caller, ag *ci.Agent) *pb.Agent {
	m := agentMessage(v, who, ag)
	m.Warnings = h.warningsOf(v, ag)
	return m
}

// outlierWarnings names those hosts for `cluster status`.
func (a *API) outlierWarnings(who Caller) []string {
	v := a.cfg.Store.View()
	var warnings []string
	for id, faults := range a.HostWarnings(v) {
		ag := v.Agent(id)
		if ag.Tenant == "" || who.sees(ag.Tenant) {
			warnings = append(warnings, "agent "+ag.Name+": "+strings.Join(faults, "; ")+"; see `slipway agent show "+ag.Name+"`")
		}
	}
	slices.Sort(warnings)
	more := len(warnings) - maxUnhealthyNamed
	if more > 0 {
		warnings = append(warnings[:maxUnhealthyNamed], fmt.Sprintf("%d more agents have warnings; `slipway agent ls` lists them", more))
	}
	return warnings
}
