package scheduler

import (
	"fmt"

	"github.com/slipway-ci/slipway/shared/ci"
)

// statusRules refuse a suitable host that takes no steps now, whatever its load.
var statusRules = []rule{readyRule{}, healthRule{}, refusalRule{}, backoffRule{}}

// share says how many of the suitable hosts a status rule refuses.
func (s *survey) share(r rule) string {
	return fmt.Sprintf("%d of %d matching agents", s.count(r), s.count(statusRules...))
}

// readyRule refuses a host that is draining, silent, stopping, or barred by its scaling group.
type readyRule struct{ keyless }

func (readyRule) refuses(_ *Fleet, _ *Need, h *Host) bool {
	return h.Agent.State != ci.AgentReady || h.Agent.Stopping || h.barred != ""
}

func (readyRule) explain(s *survey, h *Host) WhyNot {
	first := s.hosts[readyRule{}][0]
	if first.barred != "" {
		return WhyNot{Code: ci.WaitDraining, Message: fmt.Sprintf("agent %s takes no steps: %s", first.Agent.Name, first.barred)}
	}
	return WhyNot{Code: ci.WaitDraining, Message: "every matching agent is draining or silent", Detail: describeUnavailable(h.Agent)}
}

// describeUnavailable describes the status of a draining, silent or stopping agent.
func describeUnavailable(a *ci.Agent) string {
	text := fmt.Sprintf("agent %s is %s", a.Name, a.Status())
	if a.Stopping {
		text = fmt.Sprintf("agent %s is %s", a.Name, ci.AgentStopped)
	}
	if d := a.Drain; d != nil {
		text += ", by " + d.By.Name
		if d.Note != "" {
			text += ": " + d.Note
		}
	}
	return text
}

// healthRule refuses a host that has been withdrawn as unhealthy.
type healthRule struct{ keyless }

func (healthRule) refuses(_ *Fleet, _ *Need, h *Host) bool {
	return !h.Agent.TakesWork() && h.Agent.HealthCause() != ""
}

func (healthRule) explain(s *survey, h *Host) WhyNot {
	return WhyNot{
		Code:    ci.WaitUnhealthy,
		Message: fmt.Sprintf("agent %s is unhealthy: %s", h.Agent.Name, h.Agent.HealthCause()),
		Detail:  s.share(healthRule{}) + " are unhealthy",
	}
}

// refusalRule refuses an agent that declines work for another reason, such as a full disk.
type refusalRule struct{ keyless }

func (refusalRule) refuses(_ *Fleet, _ *Need, h *Host) bool { return !h.Agent.TakesWork() }

func (refusalRule) explain(s *survey, h *Host) WhyNot {
	return WhyNot{
		Code:    ci.WaitRefused,
		Message: fmt.Sprintf("agent %s refuses work: %s", h.Agent.Name, h.Agent.Refuses),
		Detail:  s.share(refusalRule{}) + " refuse",
	}
}
