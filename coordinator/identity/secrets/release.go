package secrets

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"net/url"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Releaser decides which credentials an attempt receives, and decrypts them.
type Releaser struct {
	Vault  *Vault
	Issuer *Issuer
	// Linked returns the forge's clone credential for a run of a repository that
	// is linked to the run's tenant, or nil for another run. It may be nil. See
	// also state.View.NeedsGitCredentials, which makes the agent ask.
	Linked func(ctx context.Context, v *state.View, r *ci.Run) (*ci.GitCredential, error)
	// Runner returns the credential of a forge's own runner.
	Runner func(ctx context.Context, r *ci.Run, at *ci.Attempt) ([]byte, error)
}

// Release returns the credentials of a live attempt of step s. A credential that
// is missing or withheld is ci.NotFound with the field ci.FieldSecret.
func (l *Releaser) Release(ctx context.Context, v *state.View, r *ci.Run, s *ci.Step, at *ci.Attempt) (*ci.Credentials, error) {
	if s.ForgeRunner != nil {
		credential, err := l.Runner(ctx, r, at)
		return &ci.Credentials{Secrets: map[string][]byte{ci.RunnerCredential: credential}}, err
	}
	s = s.WithoutSecrets(at.MissingSecrets)
	if problems := v.UnavailableSecrets(r, s, at.Trust, at.AssignedAt); len(problems) > 0 {
		return nil, missing("%s", strings.Join(problems, "; "))
	}
	c := &ci.Credentials{Secrets: map[string][]byte{}, IDTokens: map[string]string{}}
	for _, ref := range s.AllSecrets() {
		value, err := l.Vault.open(ctx, state.RunSecret(v, r, v.StepSecret(r, ref.Name, at.AssignedAt), at.AssignedAt))
		if err != nil {
			return nil, undecryptable(err)
		}
		if !ref.File && bytes.IndexByte(value, 0) >= 0 {
			return nil, missing("secret %s contains a zero byte, which a variable cannot hold: add `file: true`", ref.Name)
		}
		c.Secrets[ref.Name] = value
	}
	if err := l.addJobSecrets(ctx, v, r, s, at, c); err != nil {
		return nil, err
	}
	if err := l.addDeploymentSecrets(ctx, v, r, at, c); err != nil {
		return nil, err
	}
	var registries []*ci.Secret
	for _, name := range s.RegistryAuth {
		registries = append(registries, v.SecretAt(ci.SecretID{Tenant: r.Tenant, Kind: ci.SecretRegistry, Name: name}, at.AssignedAt))
	}
	var err error
	// A running step has its logins. Its restarted agent needs the rest also while AWS is unavailable.
	c.Registries, err = l.Vault.registryLogins(ctx, registries, at.State >= ci.AttemptRunning)
	if err != nil {
		return nil, err
	}
	for _, want := range s.IDTokens {
		token, err := l.Issuer.issue(ctx, r, s.ID, at, want)
		if err != nil {
			return nil, err
		}
		c.IDTokens[want.Env] = token
	}
	// A restarted agent needs the rest to mask output, also while the forge is unavailable.
	if at.State >= ci.AttemptRunning || !v.NeedsGitCredentials(r, s) {
		return c, nil
	}
	c.Git, err = l.git(ctx, v, r, s, at)
	return c, err
}

func missing(format string, args ...any) error {
	return ci.FieldErrorf(ci.NotFound, ci.FieldSecret, format, args...)
}

// undecryptable leaves a missing wrapping key retryable, and fails the step otherwise.
func undecryptable(err error) error {
	if ci.KindOf(err) == ci.Unavailable {
		return err
	}
	return missing("%w", err)
}

// git returns the credentials for the run's repository, and for submodules and
// LFS objects the tenant's others.
func (l *Releaser) git(ctx context.Context, v *state.View, r *ci.Run, s *ci.Step, at *ci.Attempt) ([]ci.GitCredential, error) {
	var list []ci.GitCredential
	own, err := l.ownCredential(ctx, v, r)
	if err != nil {
		return nil, err
	}
	if own != nil {
		list = append(list, *own)
	}
	stored := v.SecretsAt(r.Tenant, ci.SecretGit, at.AssignedAt)
	slices.SortStableFunc(stored, func(a, b *ci.Secret) int { return cmp.Compare(len(b.Target), len(a.Target)) })
	for _, secret := range stored {
		forRepo := ci.RepoHasPrefix(r.Source.Repo, secret.Target)
		// A fork writes its own .gitmodules, so it may read only the repository that it forks.
		forOthers := (s.Checkout.Submodules || s.Checkout.LFS) && at.Trust != ci.TrustUntrusted
		if !forRepo && !forOthers || secret.Protected && at.Trust != ci.TrustProtected {
			continue
		}
		c, err := openJSON[ci.GitCredential](ctx, l.Vault, secret)
		if err != nil {
			return nil, undecryptable(err)
		}
		if !forOthers {
			c.URL = ci.CanonicalRepo(r.Source.Repo)
		}
		list = append(list, c)
	}
	slices.SortStableFunc(list, func(a, b ci.GitCredential) int { return cmp.Compare(len(b.URL), len(a.URL)) })
	return list, nil
}

// ownCredential returns the login that came with the run's URL, else the forge's.
func (l *Releaser) ownCredential(ctx context.Context, v *state.View, r *ci.Run) (*ci.GitCredential, error) {
	if r.RepoLogin == nil {
		if l.Linked == nil {
			return nil, nil
		}
		return l.Linked(ctx, v, r)
	}
	login, err := l.Vault.Open(ctx, r.Tenant, ci.RepoLoginPurpose(r.Source.Repo), *r.RepoLogin)
	if err != nil {
		return nil, undecryptable(err)
	}
	user, password, _ := strings.Cut(string(login), ":")
	// Git sends a URL's login to its relative submodules too, which are on the same host.
	return &ci.GitCredential{URL: hostOf(r.Source.Repo), Username: unescape(user), Password: unescape(password)}, nil
}

// hostOf returns the scheme and host of a repository URL.
func hostOf(repo string) string {
	parts := strings.SplitN(ci.CanonicalRepo(repo), "/", 4)
	return strings.Join(parts[:min(3, len(parts))], "/")
}

// unescape decodes percent escapes. Like git, it keeps text that is not validly escaped.
func unescape(s string) string {
	if plain, err := url.PathUnescape(s); err == nil {
		return plain
	}
	return s
}

// GitCredential returns the tenant's most specific git credential for a
// repository, or nil. Coordinators use it to read the repository themselves.
func (v *Vault) GitCredential(ctx context.Context, tenant ci.TenantID, repo string) (*ci.GitCredential, error) {
	var best *ci.Secret
	for _, s := range v.cfg.Store.View().Secrets(tenant, ci.SecretGit) {
		if ci.RepoHasPrefix(repo, s.Target) && (best == nil || len(s.Target) > len(best.Target)) {
			best = s
		}
	}
	if best == nil {
		return nil, nil
	}
	c, err := openJSON[ci.GitCredential](ctx, v, best)
	return &c, err
}

func (v *Vault) open(ctx context.Context, s *ci.Secret) ([]byte, error) {
	return v.Open(ctx, s.ID.Tenant, s.ID.String(), s.Value)
}

func openJSON[T any](ctx context.Context, v *Vault, s *ci.Secret) (value T, err error) {
	plaintext, err := v.open(ctx, s)
	if err == nil {
		err = json.Unmarshal(plaintext, &value)
	}
	return value, err
}
