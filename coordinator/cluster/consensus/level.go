package consensus

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// optionalTimeout limits how long a command waits for the members' levels if it can do
	// without its optional fields, and optionalRetry how often one does.
	optionalTimeout = time.Second
	optionalRetry   = 10 * time.Second
)

// ensureLevel returns the commands in a form that every member can read, and raises the cluster's level if
// they need or prefer that.
func (n *Node) ensureLevel(ctx context.Context, cmds []state.Command) ([]state.Command, error) {
	err := n.raiseAsFollower(ctx)
	if err != nil {
		return cmds, err
	}
	cmds, err = n.raiseRequired(ctx, cmds)
	if err != nil {
		return cmds, err
	}
	return cmds, n.raisePreferred(ctx, cmds)
}

// raisePreferred raises the cluster's level to the one that the commands prefer, if every member supports it.
func (n *Node) raisePreferred(ctx context.Context, cmds []state.Command) error {
	level := 0
	for _, c := range cmds {
		level = max(level, state.Prefers(c.Op))
	}
	return n.PreferLevel(ctx, level)
}

// PreferLevel raises the cluster's level if every member supports that. It is no error if one does not.
func (n *Node) PreferLevel(ctx context.Context, level int) error {
	if level == 0 || level <= n.cfg.Store.View().Level() {
		return nil
	}
	retry := n.preferredRetry.Load()
	if retry != nil && time.Now().Before(*retry) {
		return nil
	}
	queryCtx, cancel := context.WithTimeout(ctx, optionalTimeout)
	defer cancel()
	supported := n.membersSupport(queryCtx, level) == nil
	if !supported {
		n.preferredRetry.Store(new(time.Now().Add(optionalRetry)))
		return nil
	}
	return n.proposeLevel(ctx, level)
}

// raiseRequired raises the cluster's level if the commands need it. If it cannot, it drops their optional
// fields, and refuses them if that is not enough.
func (n *Node) raiseRequired(ctx context.Context, cmds []state.Command) ([]state.Command, error) {
	need := levelOf(cmds)
	if need == 0 {
		return cmds, nil
	}
	level := n.cfg.Store.View().Level()
	if need <= level {
		return cmds, nil
	}
	reduced := slices.Clone(cmds)
	for i := range reduced {
		reduced[i].Op = state.WithoutOptional(reduced[i].Op, level)
	}
	required := levelOf(reduced)
	if required == need {
		return cmds, n.raise(ctx, need)
	}
	if retry := n.levelRetry.Load(); retry == nil || time.Now().After(*retry) {
		queryCtx, cancel := context.WithTimeout(ctx, optionalTimeout)
		err := n.membersSupport(queryCtx, need)
		cancel()
		if err == nil {
			return cmds, n.proposeLevel(ctx, need)
		}
		n.levelRetry.Store(new(time.Now().Add(optionalRetry)))
	}
	if required <= level {
		return reduced, nil
	}
	return reduced, n.raise(ctx, required)
}

func levelOf(cmds []state.Command) (level int) {
	for _, c := range cmds {
		level = max(level, state.Needs(c.Op))
	}
	return level
}

// raise raises the cluster's level if every member supports it. An older binary cannot
// start afterwards.
func (n *Node) raise(ctx context.Context, level int) error {
	if err := n.membersSupport(ctx, level); err != nil {
		return err
	}
	return n.proposeLevel(ctx, level)
}

func (n *Node) membersSupport(ctx context.Context, level int) error {
	answers, errs := n.HelloAll(ctx, n.Others())
	var old []error
	for id, h := range answers {
		if int(h.GetLevel()) < level {
			old = append(old, ci.Errorf(ci.Unavailable, "coordinator %s runs slipway %s, which does not support this change: upgrade it first", id, h.GetVersion()))
		}
	}
	for id, err := range errs {
		old = append(old, ci.Errorf(ci.Unavailable, "coordinator %s may be too old for this, and does not answer: start or remove it first: %w", id, err))
	}
	return errors.Join(old...)
}

func (n *Node) proposeLevel(ctx context.Context, level int) error {
	return n.submit(ctx, []state.Command{raiseCommand(level)})[0].err
}
