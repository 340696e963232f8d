package scheduler

import (
	"cmp"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// maxAvoided is how many hosts are remembered for each step.
	maxAvoided = 8
	// avoidAtLeast is how long a failure counts even if the step passes on other hosts.
	avoidAtLeast = 15 * time.Minute
)

// avoidIndex has the hosts on which a step's latest attempt failed, in any run, with the latest failure
// last. A command's failure may be the fault of its host, so it outranks that host's caches.
type avoidIndex map[stepName][]failedOn

type failedOn struct {
	agent    ci.AgentID
	assigned ci.ClusterTime
}

// record reads the results of a step's attempts. It may be called repeatedly.
func (x avoidIndex) record(r *ci.Run, s *ci.StepRun) {
	if r.Debug != nil {
		return
	}
	for _, a := range s.Attempts {
		ran := a.Agent != "" && a.Reused == nil
		interrupted := a.State == ci.AttemptCanceled || a.Reason == ci.ReasonAgentLost || a.Reason == ci.ReasonAgentShutdown
		wrongImage := a.Reason == ci.ReasonImagePlatform // platformIndex has it
		if ran && a.State.Terminal() && !interrupted && !wrongImage {
			x.add(stepName{r.Tenant, r.WorkflowID(), s.ID}, a)
		}
	}
}

func (x avoidIndex) add(step stepName, a *ci.Attempt) {
	passed := a.State == ci.AttemptSucceeded
	hosts := slices.DeleteFunc(x[step], func(f failedOn) bool {
		outdated := passed && a.AssignedAt.Sub(f.assigned) >= avoidAtLeast
		return f.agent == a.Agent || outdated
	})
	if !passed {
		hosts = append(hosts, failedOn{a.Agent, a.AssignedAt})
		slices.SortStableFunc(hosts, func(a, b failedOn) int { return cmp.Compare(a.assigned, b.assigned) })
	}
	if len(hosts) == 0 {
		delete(x, step)
		return
	}
	if len(x) >= maxIndexEntries {
		clear(x)
	}
	x[step] = hosts[max(0, len(hosts)-maxAvoided):]
}

// hostsFor returns Need.Avoid for a waiting attempt. The earlier attempts in its own run weigh most.
func (x avoidIndex) hostsFor(w *waiting) []ci.AgentID {
	if w.debug { // it is meant to reproduce the failure
		return w.avoid
	}
	var hosts []ci.AgentID
	for _, f := range x[stepName{w.lane.tenant, w.identity, w.step}] {
		if !slices.Contains(w.avoid, f.agent) {
			hosts = append(hosts, f.agent)
		}
	}
	return append(hosts, w.avoid...)
}

// triedHosts returns the hosts of a step's attempts that did not pass, with the latest last. A canceled
// one counts, because that is how users end a step that hangs.
func triedHosts(s *ci.StepRun) []ci.AgentID {
	var hosts []ci.AgentID
	for _, a := range s.Attempts {
		if a.Agent != "" && a.State != ci.AttemptSucceeded {
			hosts = slices.DeleteFunc(hosts, func(id ci.AgentID) bool { return id == a.Agent })
			hosts = append(hosts, a.Agent)
		}
	}
	return hosts
}
