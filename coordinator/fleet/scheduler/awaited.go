package scheduler

import (
	"fmt"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/runs/inherit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// awaited is a required version that a step's previous attempt could not get. Only such an attempt can tell
// that the bucket has no upload of it.
type awaited struct {
	step   string // that has left it
	agents []ci.AgentID
}

func awaitedBy(r *ci.Run, step *ci.Step) awaited {
	s := r.Step(step.ID)
	if s == nil || len(s.Attempts) < 2 {
		return awaited{}
	}
	previous := s.Attempts[len(s.Attempts)-2]
	if previous.Reason != ci.ReasonFilesUnavailable || previous.Generation != s.Generation {
		return awaited{}
	}
	missed := inherit.Missed(r, step, previous)
	if len(missed) == 0 {
		return awaited{}
	}
	return awaited{step: missed[0].Step, agents: missed[0].Agents}
}

// awayHolder returns a holder of the version that may return, unless another can upload it now.
// If all have been removed, the next attempt reports the loss.
func (f *Fleet) awayHolder(version awaited) (away *ci.Agent) {
	for _, id := range slices.Backward(version.agents) {
		i, present := f.find(id)
		if !present || f.hosts[i].Agent.State == ci.AgentGone {
			continue
		}
		away = f.hosts[i].Agent
		if !away.Away() && !away.Stopping {
			return nil
		}
	}
	return away
}

// withholds reports whether a step must wait although a host may be free, so that no further host would help it.
func (f *Fleet) withholds(n *Need, quota *quotas) (WhyNot, bool) {
	holder := f.awayHolder(n.holders.awaited)
	if holder == nil {
		return quota.exceeded(*n)
	}
	return WhyNot{
		Code:    ci.WaitFiles,
		Message: fmt.Sprintf("it needs the files that step %s left on agent %s, which is unreachable", n.holders.awaited.step, holder.Name),
		Detail: fmt.Sprintf("it starts when that agent is back; if the host is lost, run `slipway agent remove %s`, and then retry the run",
			holder.Name),
	}, true
}
