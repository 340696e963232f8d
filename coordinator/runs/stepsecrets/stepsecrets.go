// Package stepsecrets decides which stored secrets a step or a GitHub Actions job receives, without decrypting them.
package stepsecrets

import (
	"crypto/sha256"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Versions returns the ci.Attempt.SecretVersions of an attempt that is assigned now. It is empty without secrets.
func Versions(v *state.View, run ci.RunID, step *ci.Step) string {
	r := v.Run(run)
	if r == nil || !step.ReceivesSecrets() {
		return ""
	}
	now := v.Stamp().Cluster
	secrets := OfJob(v, r, step, &ci.Attempt{AssignedAt: now, Trust: r.Trust})
	for _, ref := range step.AllSecrets() {
		const latest = math.MaxInt64
		secrets = append(secrets, state.RunSecret(v, r, v.StepSecret(r, ref.Name, now), latest))
	}
	for _, name := range step.RegistryAuth {
		secrets = append(secrets, v.Secret(ci.SecretID{Tenant: r.Tenant, Kind: ci.SecretRegistry, Name: name}))
	}
	secrets = slices.DeleteFunc(secrets, func(s *ci.Secret) bool { return s == nil || !r.Trust.MayRead(s) })
	if len(secrets) == 0 {
		return ""
	}
	digest := sha256.New()
	for _, s := range secrets {
		// The numbers start again after a secret was removed, so the time counts too.
		fmt.Fprintln(digest, s.ID.Kind, s.ID.Name, s.Version, s.SetAt.UnixNano())
	}
	return fmt.Sprintf("%.8x", digest.Sum(nil))
}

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
	if r.Try != nil {
		return ofTry(v, r, at)
	}
	own := v.SecretsAt(r.Tenant, ci.LinkSecret(state.LinkOf(v, r.ForReading()).Key()), at)
	shared := slices.DeleteFunc(v.SecretsAt(r.Tenant, ci.SecretValue, at), func(s *ci.Secret) bool {
		return slices.ContainsFunc(own, func(o *ci.Secret) bool { return strings.EqualFold(o.ID.Name, s.ID.Name) })
	})
	return append(shared, own...)
}

func ofTry(v *state.View, r *ci.Run, at ci.ClusterTime) (secrets []*ci.Secret) {
	for _, named := range r.Try.Secrets {
		secret := state.RunSecret(v, r, ci.SecretID{Tenant: r.Tenant, Kind: ci.SecretValue, Name: named.Name}, at)
		if secret != nil {
			secrets = append(secrets, secret)
		}
	}
	return secrets
}
