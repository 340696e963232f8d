package pipeline

import (
	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// RetryOfRun is RetryOf for the promotion that a run has deployed or verified.
func RetryOfRun(v *state.View, r *ci.Run) (Request, error) {
	ref := r.Promotion()
	p := v.Promotion(ref.ID)
	if p == nil || p.Tenant != r.Tenant {
		return Request{}, ci.Errorf(ci.Conflict, "cannot retry run %s: its promotion %s is no longer retained; run `%s`",
			r.ID, ref.ID, promoteCommand(r.Environment, ref.Service, ref.Release))
	}
	return RetryOf(v, p)
}

// RetryOf returns the request that repeats a promotion, without a rebuild. The request passes the gates as a new one does,
// so it inherits no approval and no break-glass. A promotion cannot be repeated once another release has followed it.
func RetryOf(v *state.View, p *promotion.Promotion) (Request, error) {
	if !p.State.Final() && p.State != promotion.RollingBack {
		return Request{}, ci.Errorf(ci.Conflict, "cannot retry promotion %s: it is still %s", p.ID, p.State)
	}
	req := Request{Key: p.Key, Via: p.Via, Release: p.Release, Note: "retry of promotion " + p.ID}
	if p.Key.Sandbox != "" {
		s := v.SandboxAt(p.Key)
		if s == nil || s.Release != p.ReleaseName() {
			return Request{}, ci.Errorf(ci.Conflict, "cannot retry promotion %s: its sandbox was removed, or has a newer build", p.ID)
		}
		return req, nil
	}
	for _, d := range v.Deployments(p.Key) {
		// Repeating a rollback would also undo a later restart with new secrets.
		differs := d.Release != p.Release || (p.Via == promotion.ViaRollback && d.Restores != p.Restores)
		if d.Number > p.Deployment && !state.IsAutomaticRollback(d) && differs {
			return Request{}, ci.Errorf(ci.Conflict, "cannot retry promotion %s: deployment %d of %s has followed it; to deploy %s anyway, run `%s`",
				p.ID, d.Number, v.Release(d.Release).Name(), p.ReleaseName(), promoteCommand(p.Key.Environment, p.Key.Service, p.ReleaseName()))
		}
	}
	switch p.Via {
	case promotion.ViaPipeline:
		req.Via = promotion.ViaPromote
	case promotion.ViaStep:
		req.Via = promotion.ViaDeploy
	case promotion.ViaRollback:
		req.Restores = p.Restores
		req.Secrets = SecretsPrevious
		if p.CurrentSecrets {
			req.Secrets = SecretsCurrent
		}
	default:
	}
	return req, nil
}

func promoteCommand(environment, name, release string) string {
	return "slipway promote " + environment + " --service " + name + " --release " + release
}
