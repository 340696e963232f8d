package state

import (
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// leftLife is how long the node row, and thus the pool, of a departed agent is kept. It must exceed the lifetime of
// any certificate, because an agent without a row is admitted to the default pool.
const leftLife = 7 * 24 * time.Hour

func (o *LeaveAgent) apply(x *tx) error {
	a, ok := x.t.agents.get(o.ID)
	switch {
	case !ok || a.State == ci.AgentGone:
		return nil
	case o.Incarnation == 0 && a.State != ci.AgentSilent:
		return nil // the agent has reconnected
	case o.Incarnation != 0 && o.Incarnation != a.Incarnation:
		return nil // a newer process has registered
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

// clearLeft marks a node that had left as present again.
func (x *tx) clearLeft(n *ci.Node) {
	if n.Left == 0 {
		return
	}
	updated := *n
	updated.Left = 0
	x.t.nodes.put(n.ID, &updated)
}
