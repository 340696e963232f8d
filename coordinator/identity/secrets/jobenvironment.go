package secrets

import (
	"context"
	"maps"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
)

// addEnvironmentSecrets gives a job the secrets of the environment whose gates it has passed, at the
// versions that were approved. They hide the tenant's and the link's, whatever the case of the names.
func (l *Releaser) addEnvironmentSecrets(ctx context.Context, v *state.View, r *ci.Run, s *ci.Step, at *ci.Attempt, c *ci.Credentials) error {
	pinned, err := state.JobSecrets(v, r, s.ID, at)
	if err != nil {
		return missing("%w", err)
	}
	for _, p := range pinned {
		if !actions.ReadsSecret(r.Workflow, s.ID, p.ID.Name) {
			continue
		}
		secret := v.PinnedSecret(p)
		if secret == nil || !at.Trust.MayRead(secret) {
			return missing("%s is no longer available to the job", p.ID)
		}
		maps.DeleteFunc(c.Secrets, func(name string, _ []byte) bool { return strings.EqualFold(name, p.ID.Name) })
		c.Secrets[p.ID.Name], err = l.Vault.open(ctx, secret)
		if err != nil {
			return undecryptable(err)
		}
	}
	return nil
}
