package state

import (
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// leftLife is how long it stays known which pool an agent belonged to that left. It
// must be longer than any certificate lasts: one without a row is let in as one of the
// cluster's own.
const leftLife = 7 * 24 * time.Hour

func (o *LeaveAgent) apply(x *tx) error {
	a, ok := x.t.agents.get(o.ID)
	switch {
	case !ok || a.State == ci.AgentGone:
		return nil
	case o.Incarnation == 0 && a.State != ci.AgentSilent:
		return nil // heard meanwhile
	case o.Incarnation != 0 && o.Incarnation != a.Incarnation:
		return nil // another process has its place
	}
	if n := len((&View{t: *x.t}).AttemptsOf(o.ID)); n > 0 {
		return ci.Errorf(ci.Conflict, "agent %s (%s) cannot leave: it still holds %d attempts", o.ID, a.Name, n)
	}
	x.t.agents.delete(o.ID)
	x.t.forgetLoad(o.ID)
	x.changes.agents[o.ID] = struct{}{}
	if old, ok := x.t.nodes.get(string(o.ID)); ok {
		n := *old
		n.Left = x.stamp.Cluster
		x.t.nodes.put(n.ID, &n)
	}
	return nil
}

// back lists a node again that had left.
func (x *tx) back(n *ci.Node) {
	if n.Left == 0 {
		return
	}
	again := *n
	again.Left = 0
	x.t.nodes.put(n.ID, &again)
}
