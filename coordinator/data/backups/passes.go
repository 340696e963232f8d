package backups

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// A move stops its instance after a pass of at most shortPass, after one that has gained little, or after maxPasses.
	shortPass = time.Second
	maxPasses = 8
	// finalPassSlack is how long the final pass of a move may exceed its expected time. The instance then starts again where it was.
	finalPassSlack = 30 * time.Second
)

// converged reports whether another pass of a move would not shorten the final one.
func converged(p service.TransferPass, now time.Time) bool {
	took := now.Sub(p.Since)
	gainedLittle := p.Number > 2 && took > p.Previous*3/4
	return took <= shortPass || gainedLittle || p.Number >= maxPasses
}

// finalPassLimit returns how long a move may keep its instance stopped.
func finalPassLimit(v *state.View, t *service.Transfer) time.Duration {
	limit := finalPassSlack + 3*t.Pass.Previous
	if d := v.Deployment(t.Volume.Key, t.Deployment); d != nil {
		limit += d.Config.Stop.Drain + d.Config.Stop.Grace
	}
	return limit
}

// allowedPass withholds the final pass until the host has confirmed that it will not start a replica again.
// The agent then waits for the container's exit.
func allowedPass(v *state.View, t *service.Transfer) (service.TransferPass, bool) {
	s := v.Service(t.Volume.Key)
	if !t.Pass.Final || s == nil {
		return t.Pass, true
	}
	host := t.Agent
	if t.Move != nil {
		host = t.Move.From
	}
	mayRun := slices.ContainsFunc(s.Instances, func(in service.Instance) bool {
		mounts := in.Agent == host && state.MountsVolumes(v.Deployment(s.Key, in.Deployment), &in)
		stops := in.Want == service.WantStop && (in.Status.State == service.StateDraining || in.Status.State == service.StateStopped)
		ended := in.Task && (in.Status.State == service.StateCompleted || in.Status.State == service.StateFailed)
		return mounts && !stops && !ended
	})
	return t.Pass, !mayRun
}

// advanceMove has the source upload the current pass, and then the target apply it.
func (t *term) advanceMove(ctx context.Context, v *state.View, move *service.Transfer, update *state.UpdateTransfer) error {
	pass, allowed := allowedPass(v, move)
	if !allowed {
		return nil
	}
	sent, err := t.orderMove(ctx, v, move, move.Move.From, &service.TransferOrder{Pass: pass, Wait: orderWait, Limit: math.MaxInt64})
	if err != nil {
		return err
	}
	order := &service.TransferOrder{}
	if sent.Passes == pass.Number {
		order = &service.TransferOrder{Pass: pass, Wait: orderWait, Sent: sent.Progress.Stored}
	}
	received, err := t.orderMove(ctx, v, move, move.Agent, order)
	if err != nil {
		return err
	}
	update.Progress = service.TransferProgress{Bytes: sent.Progress.Bytes, Stored: received.Progress.Stored}
	switch {
	case received.Passes < pass.Number:
	case pass.Final:
		update.State = service.TransferSucceeded
		update.Warning = received.Warning
	case !state.DataOf(v).MayStop(move):
		return ci.Errorf(ci.Unavailable, "the move waits for the rollout or the last backup of %s", move.Volume.Key)
	default:
		update.Pass = pass.Number + 1
		update.Final = converged(pass, time.Now())
	}
	return nil
}

func (t *term) orderMove(
	ctx context.Context, v *state.View, move *service.Transfer, agent ci.AgentID, order *service.TransferOrder,
) (status *service.TransferStatus, err error) {
	order.ID = move.ID
	objects := links{key: func(n int) string { return part(t.Prefix, move, n) }, count: math.MaxInt, upload: agent == move.Move.From}
	if move.State == service.TransferPending {
		order.Start, err = t.moveJob(ctx, v, move, objects.upload)
		if err != nil {
			return nil, err
		}
	}
	status, err = t.send(ctx, t.memoryOf(move.ID), agent, order, objects)
	if err == nil && status.Error != "" {
		err = ci.Errorf(ci.Invalid, "on agent %s: %s", v.Agent(agent).Name, status.Error)
	}
	return status, err
}

// advanceUpgrade begins the final pass if the agent completes the first, which it does only for incompatible images.
func (t *term) advanceUpgrade(ctx context.Context, v *state.View, upgrade *service.Transfer, update *state.UpdateTransfer) (err error) {
	pass, allowed := allowedPass(v, upgrade)
	if !allowed {
		return nil
	}
	order := &service.TransferOrder{ID: upgrade.ID, Pass: pass, Wait: orderWait}
	if upgrade.State == service.TransferPending {
		order.Start, err = t.upgradeJob(ctx, v, upgrade)
		if err != nil {
			return err
		}
	}
	status, err := t.Order(ctx, upgrade.Agent, order)
	if err != nil {
		return err
	}
	copyStatus(update, status)
	if !status.Done && status.Passes == pass.Number {
		update.Pass = pass.Number + 1
		update.Final = true
	}
	return nil
}
