package pipeline

import (
	"cmp"
	"reflect"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/service"
)

// RollbackTarget returns the deployment that a user's rollback restores by default, or nil.
func RollbackTarget(v *state.View, k service.Key, secrets Secrets) *service.Deployment {
	return pickRollback(v, k, false, secrets)
}

// pickRollback returns the latest earlier deployment that is good and differs from the one that
// serves or is rolling out. An automatic rollback, and one that passes gates, needs a verified release.
func pickRollback(v *state.View, k service.Key, automatic bool, secrets Secrets) *service.Deployment {
	s := v.Service(k)
	if s == nil || s.Current == 0 {
		return nil
	}
	stage := v.Pipeline(k.Service).Stages[k.Environment]
	from, results, everywhere := v.Deployment(k, cmp.Or(s.Target, s.Current)), ResultsIn(v, k), Results{}
	// An automatic rollback must restore service, so only this environment's experience counts for it.
	if !automatic {
		everywhere = ResultsOf(v, k.Service)
	}
	history := v.Deployments(k)
	compared := make([]*service.Deployment, len(history))
	for i, d := range history {
		compared[i] = asRestored(v, d, secrets)
	}
	target := lastDifferent(compared, asRestored(v, from, secrets), func(d *service.Deployment) bool {
		if d.Release != from.Release && (results[d.Release].Bad() || everywhere.rejected(d.Release)) {
			return false
		}
		r := v.Release(d.Release)
		if r.Deleted != nil {
			return false
		}
		_, verified := stage.Verification(d.Release)
		return v.BlockOf(r) == nil && (verified || !automatic && !guarded(v, k, r))
	})
	if target == nil {
		return nil
	}
	return v.Deployment(k, target.Number)
}

// asRestored returns a copy of a deployment with only the secret versions in which a rollback to it can differ from another.
func asRestored(v *state.View, d *service.Deployment, secrets Secrets) *service.Deployment {
	out := *d
	restorable, err := state.RestorableSecrets(v, d)
	switch {
	case secrets != SecretsPrevious:
		out.Secrets = nil
	case err == nil: // otherwise the request fails with that error
		out.Secrets = restorable
	}
	return &out
}

// lastDifferent searches a history, newest first. It skips what an earlier rollback has undone,
// so that a second rollback continues backwards.
func lastDifferent(history []*service.Deployment, from *service.Deployment, allowed func(*service.Deployment) bool) *service.Deployment {
	upTo := from.Number
	for _, d := range history {
		switch {
		case d.Number > upTo || d.Phase != service.PhaseSucceeded:
		case !runsTheSame(d, from) && d.Verification != service.VerificationFailed && allowed(d):
			return d
		case d.Kind == service.KindRollback:
			upTo = d.Restores
		}
	}
	return nil
}

// runsTheSame reports whether two deployments have the same release, configuration and secret versions.
func runsTheSame(a, b *service.Deployment) bool {
	return a.Release == b.Release && slices.Equal(a.Secrets, b.Secrets) && reflect.DeepEqual(a.Config, b.Config)
}
