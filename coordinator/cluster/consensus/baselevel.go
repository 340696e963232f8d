package consensus

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/version"
)

// baseLevelRetry is the pause between a follower's attempts to reach the base level.
const baseLevelRetry = 200 * time.Millisecond

func (n *Node) belowBaseLevel() bool { return n.cfg.Store.View().Level() < n.cfg.baseLevel }

// raiseAsLeader brings the cluster to the base level before a term is published.
func (n *Node) raiseAsLeader(t *term) error {
	if !n.belowBaseLevel() {
		return nil
	}
	err := n.refuseOldMembers(t.ctx)
	if err != nil {
		return err
	}
	return n.appendCommand(t, raiseCommand(n.cfg.baseLevel))
}

// raiseAsFollower brings the cluster to the base level through a leader of the previous release, which does not
// do that by itself.
func (n *Node) raiseAsFollower(ctx context.Context) error {
	if !n.belowBaseLevel() {
		return nil
	}
	// This node's state may only be behind.
	err := n.Verify(ctx)
	if err != nil || !n.belowBaseLevel() {
		return err
	}
	err = n.refuseOldMembers(ctx)
	if err != nil {
		return err
	}
	return n.proposeLevel(ctx, n.cfg.baseLevel)
}

// awaitBaseLevel calls raiseAsFollower once there is a leader, so that a node which proposes nothing also refuses old members.
func (n *Node) awaitBaseLevel(ctx context.Context) {
	for n.belowBaseLevel() && retry.Pause(ctx, baseLevelRetry) {
		err := n.reachLeadersIndex(ctx)
		if err == nil {
			err = n.raiseAsFollower(ctx)
		}
		if ci.KindOf(err) == ci.Unsupported {
			return
		}
	}
}

// reachLeadersIndex waits until this follower has replayed what the leader has applied. Unlike Verify, it writes nothing.
func (n *Node) reachLeadersIndex(ctx context.Context) error {
	leader, err := n.remoteLeader()
	if err != nil {
		return err
	}
	hello, err := n.Hello(ctx, leader)
	if err != nil {
		return err
	}
	return n.WaitApplied(ctx, hello.GetStateIndex())
}

// refuseOldMembers stops this node if a member is older than the previous release. Raising the level would halt that
// member instead, and with it a cluster that works without this node.
//
// A member that does not answer is no obstacle, because an upgrade must succeed while one is down. If that member is
// old, it halts on the new level when it returns, and names the version to install.
func (n *Node) refuseOldMembers(ctx context.Context) error {
	answers, _ := n.HelloAll(ctx, n.Others())
	var refusals []error
	for _, id := range slices.Sorted(maps.Keys(answers)) {
		hello := answers[id]
		if int(hello.GetLevel()) < n.cfg.baseLevel {
			refusals = append(refusals, ci.Errorf(ci.Unsupported, "coordinator %s runs slipway %s, which is too old for a rolling upgrade to %s: %s",
				id, hello.GetVersion(), version.Version, ci.UpgradeRemedy))
		}
	}
	err := errors.Join(refusals...)
	if err != nil {
		n.fail(err)
	}
	return err
}

func raiseCommand(level int) state.Command {
	return state.Command{Actor: ci.System, Op: &state.RaiseLevel{Level: level, Version: version.Version}}
}
