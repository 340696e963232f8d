// Package stepsecrets decides which stored secrets a GitHub Actions job receives, without decrypting them.
package stepsecrets

import (
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// OfJob returns the secrets of the tenant and the link that an attempt receives. It returns nil for a step that is no job.
func OfJob(v *state.View, r *ci.Run, step *ci.Step, at *ci.Attempt) []*ci.Secret {
	if step.Actions == nil {
		return nil
	}
	all := slices.Contains(step.Actions.Secrets, ci.AllNames)
	return slices.DeleteFunc(ofRun(v, r, at.AssignedAt), func(secret *ci.Secret) bool {
		named := all || slices.Contains(step.Actions.Secrets, strings.ToUpper(secret.ID.Name))
		return !named || !at.Trust.MayRead(secret)
	})
}

// ofRun returns the secrets of a run's link, and those of the tenant that they do not hide. Jobs ignore the case of names.
func ofRun(v *state.View, r *ci.Run, at ci.ClusterTime) []*ci.Secret {
	own := v.SecretsAt(r.Tenant, ci.LinkSecret(state.LinkOf(v, r.ForReading()).Key()), at)
	shared := slices.DeleteFunc(v.SecretsAt(r.Tenant, ci.SecretValue, at), func(s *ci.Secret) bool {
		return slices.ContainsFunc(own, func(o *ci.Secret) bool { return strings.EqualFold(o.ID.Name, s.ID.Name) })
	})
	return append(shared, own...)
}
