package pipeline

import (
	"cmp"
	"context"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// cancelTries bounds how often a cancellation follows a promotion that has moved on.
const cancelTries = 8

// CheckCancel returns why a role may not stop a promotion, or nil. In a guarded environment,
// stopping a rollback would keep the release that it replaces, which may have failed its verification.
func CheckCancel(v *state.View, p *promotion.Promotion, role ci.Role) error {
	if p == nil || role.Covers(ci.RoleAdmin) || !rollsBack(p) || p.State == promotion.Waiting || p.State.Final() ||
		!guarded(v, p.Key, v.Release(p.Release)) {
		return nil
	}
	return ci.Errorf(ci.Forbidden, "cannot cancel the rollback of %s: the environment has gates, so that needs the role admin in tenant %s",
		p.Key, p.Tenant)
}

// Cancel withdraws a promotion or stops its rollout, for an actor with a role in its tenant.
// Once the release is deployed, it fails the verification instead, which rolls back.
func (s *Service) Cancel(ctx context.Context, p *promotion.Promotion, by ci.Actor, role ci.Role, note string) (err error) {
	for range cancelTries {
		v, verifying := s.cfg.Store.View(), p.State == promotion.Verifying
		if p = cmp.Or(v.Promotion(p.ID), p); verifying && p.Failure != "" {
			return nil // the verification has failed, and its rollback must continue
		}
		if err := CheckCancel(v, p, role); err != nil {
			return err
		}
		if p.State.Final() {
			return s.propose(ctx, by, &state.CancelPromotion{ID: p.ID, Note: note}) // it answers a repeat
		}
		ops := cancelOps(v, p, strings.TrimSuffix("canceled by "+by.Name+": "+note, ": "), note)
		if ops == nil {
			err = ci.Errorf(ci.Conflict, "promotion %s is changing its state; try again", p.ID)
		}
		for _, op := range ops {
			if err = s.propose(ctx, by, op); err != nil {
				break
			}
		}
		if err != nil && ci.KindOf(err) != ci.Conflict {
			return err
		}
		if err != nil || p.State == promotion.Verifying {
			if _, err := s.advance(ctx, p.Key); err != nil {
				s.cfg.Log.DebugContext(ctx, "the promotion did not advance with its cancellation", "promotion", p.ID, "error", err)
			}
		}
		if err == nil {
			return nil
		}
	}
	return err
}

// cancelOps returns the ops that cancel an open promotion, or nil if it must advance first. The
// first op is a conflict if the promotion has moved on, so no race leaves a release unverified.
func cancelOps(v *state.View, p *promotion.Promotion, message, note string) []state.Op {
	cancel := &state.CancelPromotion{ID: p.ID, Note: note}
	d := v.Deployment(p.Key, p.Deployment)
	switch {
	case p.State.Pending():
		return []state.Op{transition(p, promotion.Canceled, "%s", message)}
	case rollsBack(p) || p.Decision.Verify == nil || d == nil:
		return []state.Op{cancel}
	case p.State == promotion.Deploying && d.Phase == service.PhaseSucceeded, p.VerifyRun.Done:
		return nil
	case p.State == promotion.Deploying && d.Phase.Terminal():
		return []state.Op{cancel}
	case p.State == promotion.Deploying:
		return []state.Op{stopRollout(d, message), cancel}
	}
	fail := transition(p, p.State, "%s", message)
	fail.Command, fail.RunFailure = fail.Command+"-cancel", message
	if p.VerifyRun.ID == "" {
		return []state.Op{fail}
	}
	// The run is canceled first, because its outcome replaces the failure if it ends before the rollback starts.
	return []state.Op{&state.CancelRun{Run: p.VerifyRun.ID, Note: message}, fail}
}

// stopRollout cancels a deployment. It is a conflict if the rollout has ended, and the promotion then goes on to verify it.
func stopRollout(d *service.Deployment, reason string) state.Op {
	return &state.EndDeployment{Key: d.Key, Number: d.Number, Phase: service.PhaseCanceled, Reason: reason}
}
