// Package servicehealth decides whether a service is healthy, degraded or down, and announces outages as events.
package servicehealth

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/fleet/withheld"
	"github.com/slipway-ci/slipway/shared/service"
)

// The states of a service. The API shows them by these names.
const (
	Removing  = "removing"
	Deploying = "deploying"
	Failed    = "failed" // no deployment has succeeded
	Stopped   = "stopped"
	Healthy   = "healthy"
	Degraded  = string(service.OutageDegraded)
	Down      = string(service.OutageDown)
)

// Status is the state of a service with its cause.
type Status struct{ State, Message string }

// Of returns the current status of a service, including its processes and databases.
func Of(v *state.View, s *service.Service) Status {
	status := ofInstances(v, s)
	if status.State != Healthy && status.State != Stopped {
		return status
	}
	current := v.Deployment(s.Key, s.Current)
	for _, def := range current.Config.Processes {
		replicas := s.Replicas(current.For(def.Name))
		healthy, problem := Process(v, s, def.Name)
		if healthy < replicas {
			return Status{Degraded, fmt.Sprintf("process %s has %d of %d healthy instances", def.Name, healthy, replicas) + afterColon(problem)}
		}
		if replicas > 0 {
			status.State = Healthy
		}
	}
	if status.State == Stopped {
		return status
	}
	for _, db := range current.Config.Databases {
		if state.DataOf(v).MayLackPassword(s, db.Name) {
			status = Status{Degraded, "resource " + db.Name + ": after an incomplete rotation, an instance may have the wrong password; " +
				"run `slipway service restart`"}
		}
		if problem := DatabaseProblem(v, s.Key.Companion(db.Name)); problem != "" {
			status = Status{Degraded, problem}
		}
	}
	return status
}

func ofInstances(v *state.View, s *service.Service) Status {
	current, healthy := v.Deployment(s.Key, s.Current), v.HealthyInstances(s)
	switch {
	case s.Removing:
		return Status{State: Removing}
	case s.Target != 0:
		return Status{Deploying, Reason(v, s, v.Deployment(s.Key, s.Last))}
	case healthy > 0 && len(s.Newer()) > 0:
		return Status{Degraded, s.Waiting}
	case current == nil:
		return Status{Failed, Reason(v, s, v.Deployment(s.Key, s.Last))}
	case s.Replicas(current) == 0 && current.Config.Workflow == "":
		return Status{State: Stopped}
	case healthy >= s.Replicas(current):
		return Status{State: Healthy}
	case healthy == 0:
		return Status{Down, obstacle(v, s, s.Current)}
	}
	return Status{Degraded, obstacle(v, s, s.Current)}
}

// Reason says why a deployment has failed, or what its rollout waits for. d may be nil.
func Reason(v *state.View, s *service.Service, d *service.Deployment) string {
	switch {
	case d == nil:
		return ""
	case !d.Phase.Terminal():
		return obstacle(v, s, d.Number)
	}
	return d.Reason
}

// Process counts the healthy instances of a process, and says why others are not healthy.
func Process(v *state.View, s *service.Service, name string) (healthy int, problem string) {
	problem = s.Waiting
	for i := range s.Instances {
		switch in := &s.Instances[i]; {
		case in.Process != name || in.Task || in.Want != service.WantRun:
		case in.Healthy() && v.Agent(in.Agent) != nil && !v.Agent(in.Agent).Away():
			healthy++
		default:
			problem = cmp.Or(problem, InstanceMessage(v, in))
		}
	}
	return healthy, problem
}

// obstacle says why a deployment lacks healthy instances, or returns "".
func obstacle(v *state.View, s *service.Service, number int) string {
	if s.Waiting != "" {
		return s.Waiting
	}
	for i := range s.Instances {
		in := &s.Instances[i]
		if in.Deployment != number || in.IsJob() || in.Want != service.WantRun && in.Want != service.WantPrepare {
			continue
		}
		if message := InstanceMessage(v, in); message != "" {
			return message
		}
	}
	return ""
}

// InstanceMessage says why an instance is not healthy, or returns "".
func InstanceMessage(v *state.View, in *service.Instance) string {
	switch a := v.Agent(in.Agent); {
	case a == nil:
		return "its agent has left the cluster"
	case a.Refused():
		return "agent " + a.Name + " " + withheld.TooOld(a).String()
	case a.Away():
		return fmt.Sprintf("agent %s is unreachable", a.Name)
	}
	return in.Status.Message
}

// DatabaseProblem says why a service cannot use a database, or returns "".
func DatabaseProblem(v *state.View, key service.Key) string {
	s := v.Service(key)
	if s == nil || s.Current == 0 || s.Removing {
		return ""
	}
	planned := plannedStop(v, s)
	if planned != "" {
		return "resource " + key.Resource() + ": " + planned
	}
	if v.HealthyInstances(s) == 0 {
		return "resource " + key.Resource() + " is down" + afterColon(obstacle(v, s, cmp.Or(s.Target, s.Current)))
	}
	for _, in := range s.Instances {
		for warning := range strings.SplitSeq(in.Status.Warnings, "\n") {
			if problem, ok := strings.CutPrefix(warning, service.DatabaseWarning); ok && in.Serves() {
				return "resource " + key.Resource() + ": " + problem
			}
		}
	}
	return ""
}

// Maintenance says which planned operation has stopped a service or one of its databases, or returns "".
// It is empty too if another of its databases has a problem.
func Maintenance(v *state.View, s *service.Service) (why string) {
	why = plannedStop(v, s)
	for _, row := range state.DataOf(v).DatabasesOf(s.Key) {
		problem := DatabaseProblem(v, row.Key)
		if problem == "" {
			continue
		}
		if plannedStop(v, v.Service(row.Key)) == "" {
			return ""
		}
		why = problem
	}
	return why
}

// plannedStop says which restore, move, upgrade or repair leaves a service without a healthy instance, or returns "".
func plannedStop(v *state.View, s *service.Service) string {
	if v.HealthyInstances(s) > 0 {
		return ""
	}
	data := state.DataOf(v)
	hold := data.Hold(s.Key)
	if hold != "" {
		return hold
	}
	for _, volume := range v.VolumesOf(s.Key) {
		if data.OnProbation(volume) {
			return "the instance is starting on a new volume"
		}
	}
	return ""
}

func afterColon(text string) string {
	if text == "" {
		return ""
	}
	return ": " + text
}
