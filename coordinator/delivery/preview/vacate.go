package preview

import (
	"context"
	"fmt"

	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Vacate removes from a pool what a configuration can remove before it: the empty environments, and the scaling groups
// with their hosts. It returns those. What remains prevents the removal of the pool.
func (c *Copy) Vacate(ctx context.Context, pool string) (removed []state.Dependent, _ error) {
	add := func(kind, name string) {
		removed = append(removed, state.Dependent{Effect: state.EffectBlocks, Kind: kind, Name: name, Detail: "it uses pool " + pool})
	}
	for _, e := range c.current.EnvironmentsOf(pool) {
		_, refusal := c.Propose(ctx, state.Command{Actor: ci.System, Op: &state.RemoveEnvironment{Environment: e.Name}})
		if refusal == nil {
			add("environment", e.Name)
		}
	}
	for _, g := range state.ScalingOf(c.current).GroupsOf(pool) {
		for _, op := range groupRemoval(c.current, g.Key()) {
			_, err := c.Propose(ctx, state.Command{Actor: ci.System, Op: op})
			if err != nil {
				return nil, fmt.Errorf("cannot preview the removal of group %s: %w", g.Key(), err)
			}
		}
		add("scaling group", string(g.Key()))
	}
	return removed, nil
}

// groupRemoval returns the ops that delete a group without waiting for its steps. A host with a volume stays.
func groupRemoval(v *state.View, group scale.Key) (ops []state.Op) {
	hosts := &state.ChangeScaledHosts{Group: group}
	for _, h := range state.ScalingOf(v).Hosts(group) {
		for _, agent := range h.Agents {
			if v.Agent(agent) != nil {
				ops = append(ops, &state.RemoveNode{ID: string(agent), Role: ci.NodeAgent})
			}
		}
		// The state skips each change that does not fit the host's state.
		hosts.Changes = append(hosts.Changes,
			scale.Change{Action: scale.Drain, Host: h.ID, From: h.State},
			scale.Change{Action: scale.Lose, Host: h.ID, From: scale.Draining},
			scale.Change{Action: scale.Forget, Host: h.ID, From: scale.Stopping})
	}
	if len(hosts.Changes) == 0 {
		return []state.Op{&state.RemoveScaleGroup{Group: group}}
	}
	return append(ops, &state.RemoveScaleGroup{Group: group}, hosts)
}
