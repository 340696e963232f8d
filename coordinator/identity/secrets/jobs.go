package secrets

import (
	"cmp"
	"context"
	"crypto/rand"
	"time"

	"github.com/slipway-ci/slipway/coordinator/runs/stepsecrets"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// jobTokenTTL is short, because a job can ask for another token at any time.
	jobTokenTTL = 10 * time.Minute
	maxAudience = 1000
	// maxJobSecrets keeps a job that reads all secrets within the size of one message.
	maxJobSecrets = 16 << 20
)

// addJobSecrets adds the secrets that a GitHub Actions job names and may read. As on GitHub, the
// others are no error.
func (l *Releaser) addJobSecrets(ctx context.Context, v *state.View, r *ci.Run, s *ci.Step, at *ci.Attempt, c *ci.Credentials) error {
	if s.Actions == nil {
		return nil
	}
	size := 0
	for _, secret := range stepsecrets.OfJob(v, r, s, at) {
		value, err := l.Vault.open(ctx, secret)
		if err != nil {
			return undecryptable(err)
		}
		if size += len(value); size > maxJobSecrets {
			return missing("the secrets of this job exceed %s; name those that it needs, as in secrets.NAME", ci.Size(maxJobSecrets))
		}
		c.Secrets[secret.ID.Name] = value
	}
	return l.addEnvironmentSecrets(ctx, v, r, s, at, c)
}

// IssueToJob returns a new ID token for a live attempt of a GitHub Actions job. The default audience is the issuer.
func (i *Issuer) IssueToJob(ctx context.Context, r *ci.Run, s *ci.Step, at *ci.Attempt, audience string) (string, error) {
	switch {
	case at.Trust == ci.TrustUntrusted:
		return "", ci.Errorf(ci.Forbidden, "ID tokens are not available to pull requests from forks or to Dependabot")
	case r.Try != nil:
		return "", ci.Errorf(ci.Forbidden, "ID tokens are not available to a try; skip the step there with `if: ${{ !env.ACT }}`")
	case !s.RequestsIDTokens():
		return "", ci.Errorf(ci.Forbidden, "job %s needs `permissions: {id-token: write}` to request an ID token", s.ID)
	case at.Decided() != 0:
		return "", ci.Errorf(ci.Forbidden, "job %s has finished", s.ID)
	case len(audience) > maxAudience:
		return "", ci.Errorf(ci.Invalid, "the audience of an ID token has at most %d bytes", maxAudience)
	}
	// The token has the time and the signing key of the request, not of the assignment.
	now := *at
	now.IssuedAt, now.AssignedAt = time.Now().Unix(), i.Vault.cfg.Store.View().Stamp().Cluster
	want := ci.IDToken{Env: rand.Text(), Audience: cmp.Or(audience, i.URL()), TTL: jobTokenTTL, RepoSubject: true}
	return i.issue(ctx, r, s.ID, &now, want)
}
