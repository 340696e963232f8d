package scheduler

import (
	"fmt"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// excludedBy returns an environment that keeps a step off this host, or nil.
func (h *Host) excludedBy(n Need) *service.Environment {
	for _, e := range h.Environments {
		if e.Reserved && e.Name != n.Environment || n.Host && e.Shields(h.Pool.Name) {
			return e
		}
	}
	return nil
}

func excluded(e *service.Environment, pool string) WhyNot {
	if e.Reserved {
		return WhyNot{Code: ci.WaitPool, Message: fmt.Sprintf("the matching agents are in pool %s, which is reserved for environment %s", pool, e.Name)}
	}
	return WhyNot{
		Code:    ci.WaitHostAccess,
		Message: fmt.Sprintf("the step needs host access, and the matching agents host the production environment %s", e.Name),
		Detail:  "join an agent to another pool for builds",
	}
}
