package scheduler

import (
	"slices"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/service"
)

// hosting lists the environments that use a pool. Host holds a pointer to it so that Host
// stays comparable.
type hosting struct{ environments []*service.Environment }

func hostingByPool(v *state.View) map[string]*hosting {
	byPool := map[string]*hosting{}
	for _, e := range v.Environments() {
		for _, pool := range e.Pools {
			if byPool[pool] == nil {
				byPool[pool] = &hosting{}
			}
			byPool[pool].environments = append(byPool[pool].environments, e)
		}
	}
	return byPool
}

func (h *Host) environments() []*service.Environment {
	if h.hosting == nil {
		return nil
	}
	return h.hosting.environments
}

// hosts reports whether the agent is in one of an environment's pools.
func (h *Host) hosts(environment string) bool {
	return slices.ContainsFunc(h.environments(), func(e *service.Environment) bool { return e.Name == environment })
}

// anyQueue reports whether the step runs in an environment and names no queue.
func (n *Need) anyQueue() bool { return n.Environment != "" && n.Queue == "" }
