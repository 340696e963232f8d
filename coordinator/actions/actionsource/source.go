// Package actionsource provides the actions and remote reusable workflows of GitHub Actions runs. It
// applies the administrator's allow list, resolves OWNER/REPO@REF to a commit, and keeps each commit's
// files in the bucket.
package actionsource

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

// Config is what a Service needs.
type Config struct {
	View     func() *state.View
	Proposer state.Proposer
	Bucket   objectstore.Bucket
	// Prefix starts the keys of the cache. It ends with a slash.
	Prefix string
	// Open decrypts the host's token.
	Open func(ctx context.Context, tenant ci.TenantID, purpose string, s ci.Sealed) ([]byte, error)
	// Link returns the forge of a linked repository.
	Link func(context.Context, *ci.Repo) (forge.Forge, error)
	// Git returns a client for plain git.
	Git func(forge.Config) (forge.PlainGit, error)
	Log *slog.Logger
}

// Service is safe for concurrent use.
type Service struct {
	cfg Config
	// downloads has a lock for each group of cache keys. It bounds concurrent downloads, and makes the
	// jobs of a matrix wait for one.
	downloads [8]chan struct{}
}

// New returns a Service.
func New(cfg Config) *Service {
	s := &Service{cfg: cfg}
	for i := range s.downloads {
		s.downloads[i] = make(chan struct{}, 1)
	}
	return s
}

// User is the run that an action or a workflow is for.
type User struct {
	Tenant ci.TenantID
	Trust  ci.Trust
	// Repo is the URL of the run's own repository. It may be empty.
	Repo string
}

// origin is a repository with the credentials that one User may read it with.
type origin struct {
	name, url string // name is OWNER/REPO
	caCert    string
	// audience says who may read what is fetched from here. It is part of the cache key.
	audience    string
	credentials func(context.Context) (forge.Credentials, error) // nil for none
}

const (
	publicWithToken = "public with a token"
	sharedAudience  = "shared"
)

// isPublic reports whether o is read without access to private repositories.
func (o origin) isPublic() bool { return o.credentials == nil || o.audience == publicWithToken }

// originOf decides whether u may use repo at ref, and where it comes from. Every read starts here.
func (s *Service) originOf(v *state.View, u User, repo, ref string) (origin, error) {
	settings := state.ActionsSettingsOf(v)
	if _, _, err := forge.SplitRepo(repo); err != nil || len(ref) > 255 || !forge.IsRef(forge.TagPrefix+ref) {
		return origin{}, ci.Errorf(ci.Invalid, "%q is not of the form OWNER/REPO@REF", ci.Cut(repo+"@"+ref, 200))
	}
	// A server also answers to REPO.git, which must not get past a pattern that denies REPO.
	if strings.HasSuffix(strings.ToLower(repo), ".git") {
		return origin{}, ci.Errorf(ci.Invalid, "%s@%s: write the repository without .git", repo, ref)
	}
	if !settings.Allows(repo, ref) {
		return origin{}, ci.Errorf(ci.Forbidden,
			"%s@%s is not allowed in this cluster; `slipway actions show` lists what an administrator has allowed", repo, ref)
	}
	o := origin{name: repo, url: settings.Host + "/" + repo, caCert: settings.CACert, audience: "public"}
	link := linkNamed(v, u, repo)
	switch {
	case settings.Shares(repo, ref):
		o.audience = sharedAudience
		o.credentials = func(ctx context.Context) (forge.Credentials, error) {
			token, err := s.cfg.Open(ctx, "", settings.TokenPurpose(), *settings.Token)
			return forge.Credentials{Username: settings.Username, Password: string(token)}, err
		}
	case link != nil:
		if o.url = link.URL; link.Forge != "" {
			o.caCert = v.Forge(link.Forge).CACert
		}
		if mayUseLink(v, u, link) {
			o.audience = "tenant " + string(u.Tenant)
			o.credentials = func(ctx context.Context) (forge.Credentials, error) {
				client, err := s.cfg.Link(ctx, link)
				if err != nil {
					return forge.Credentials{}, err
				}
				return client.CloneCredentials(ctx, link.Name)
			}
		}
	case settings.PublicToken != nil:
		// If the token has private access by mistake, its removal also ends the access to what it has fetched.
		o.audience = publicWithToken
		o.credentials = func(ctx context.Context) (forge.Credentials, error) {
			token, err := s.cfg.Open(ctx, "", settings.PublicTokenPurpose(), *settings.PublicToken)
			return forge.Credentials{Password: string(token)}, err
		}
	}
	return o, nil
}

// linkNamed returns the tenant's link to a repository whose URL ends with OWNER/REPO, or nil.
func linkNamed(v *state.View, u User, repo string) *ci.Repo {
	for _, link := range v.ReposOf(u.Tenant) {
		if strings.HasSuffix(strings.ToLower(ci.CanonicalRepo(link.URL)), "/"+strings.ToLower(repo)) {
			return link
		}
	}
	return nil
}

// mayUseLink follows the rules of a native checkout: a fork reads only the repository that it forks,
// and a protected git credential is for protected runs.
func mayUseLink(v *state.View, u User, link *ci.Repo) bool {
	if u.Trust == ci.TrustUntrusted && ci.CanonicalRepo(u.Repo) != ci.CanonicalRepo(link.URL) {
		return false
	}
	return link.Forge != "" || u.Trust == ci.TrustProtected || !slices.ContainsFunc(v.Secrets(u.Tenant, ci.SecretGit),
		func(c *ci.Secret) bool { return c.Protected && ci.RepoHasPrefix(link.URL, c.Target) })
}

func (s *Service) client(ctx context.Context, o origin) (forge.PlainGit, error) {
	cfg := forge.Config{CACert: o.caCert}
	if o.credentials != nil {
		c, err := o.credentials(ctx)
		if err != nil {
			return nil, err
		}
		cfg.Username, cfg.Token, cfg.SSHKey, cfg.KnownHosts = c.Username, c.Password, c.SSHKey, c.KnownHosts
	}
	return s.cfg.Git(cfg)
}

var shortCommit = lazyregexp.New(`^[0-9a-fA-F]{7,39}$`)

// resolve returns the commit that ref names now. As on GitHub, a tag comes before a branch of
// the same name, and neither can shadow a full commit.
func (s *Service) resolve(ctx context.Context, o origin, ref string) (string, error) {
	if commit := strings.ToLower(ref); forge.IsCommit(commit) {
		return commit, nil
	}
	client, err := s.client(ctx, o)
	if err != nil {
		return "", o.explain(ref, err)
	}
	refs, err := client.Refs(ctx, o.url)
	if err != nil {
		return "", o.explain(ref, err)
	}
	names := []string{forge.TagPrefix + ref, forge.BranchPrefix + ref}
	switch {
	case strings.HasPrefix(ref, "refs/"):
		names = []string{ref}
	case ref == "HEAD":
		info, err := client.Repository(ctx, o.url)
		if err != nil {
			return "", o.explain(ref, err)
		}
		names = []string{forge.BranchPrefix + info.DefaultBranch}
	}
	for _, name := range names {
		if i := slices.IndexFunc(refs, func(r forge.Ref) bool { return r.Name == name }); i >= 0 {
			return refs[i].Commit, nil
		}
	}
	if shortCommit.MatchString(ref) {
		return "", ci.Errorf(ci.NotFound, "%s has no tag or branch %s; a commit must be written in full", o.url, ref)
	}
	return "", ci.Errorf(ci.NotFound, "%s has no tag or branch %s", o.url, ref)
}

// explain turns an error of git into one that says what to do.
func (o origin) explain(ref string, err error) error {
	switch _, ours := errors.AsType[*ci.Error](err); {
	case err == nil || ours:
		return err
	case forge.Temporary(err):
		return ci.Errorf(ci.Unavailable, "cannot fetch %s@%s from %s: %w", o.name, ref, o.url, err)
	case errors.Is(err, forge.ErrTooLarge):
		return ci.Errorf(ci.Exhausted, "cannot use %s@%s: %w", o.name, ref, err)
	case o.isPublic() && (errors.Is(err, forge.ErrNotFound) || errors.Is(err, forge.ErrDenied)):
		return ci.Errorf(ci.NotFound, "%s@%s does not exist at %s, or is private. A private repository must be linked to the tenant, "+
			"which does not apply to forks, or shared by an administrator", o.name, ref, o.url)
	}
	return ci.Errorf(ci.NotFound, "cannot fetch %s@%s from %s: %w", o.name, ref, o.url, err)
}
