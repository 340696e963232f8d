package github

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/golang-jwt/jwt/v5"
	gh "github.com/google/go-github/v94/github"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/hosted"
	"github.com/slipway-ci/slipway/coordinator/forges/ratelimit"
	"github.com/slipway-ci/slipway/shared/base/retry"
)

// endpoint creates API clients for one GitHub server.
type endpoint struct {
	url     string
	network http.RoundTripper
}

func (e endpoint) client(transport *hosted.Transport) (*gh.Client, error) {
	// hosted.Transport keeps track of rate limits.
	return gh.NewClient(gh.WithTransport(transport), gh.WithURLs(&e.url, &e.url), gh.WithDisableRateLimitCheck())
}

func (e endpoint) withToken(token func(context.Context) (string, error)) (*gh.Client, error) {
	return e.client(&hosted.Transport{Network: e.network, Token: token})
}

// withLimits is withToken for a client that lasts, and also returns its rate limits.
func (e endpoint) withLimits(token func(context.Context) (string, error)) (*gh.Client, *ratelimit.Limiter, error) {
	transport := &hosted.Transport{Network: e.network, Token: token}
	api, err := e.client(transport)
	return api, &transport.Limits, err
}

// app authenticates as a GitHub App and as its installations.
type app struct {
	endpoint endpoint
	id       int64
	// api signs its requests with the App's key.
	api *gh.Client

	mu     sync.Mutex
	byRepo map[string]*installation
	byID   map[int64]*installation
}

// installation has a token and a rate limit, which its repositories share.
type installation struct {
	id      int64
	account string
	api     *gh.Client
	limits  *ratelimit.Limiter

	mu      sync.Mutex
	token   string
	renewAt time.Time
	// scoped holds the tokens for single repositories.
	scoped map[scope]forge.Credentials
}

type scope struct {
	repo string
	use  purpose
}

// purpose says what a token for one repository may do.
type purpose int

const (
	forCheckout purpose = iota // read its contents
	forJob                     // as forMerge, but not changing .github/workflows, like GitHub's own token for a job
	forMerge                   // everything that the installation may, except administration and runners
)

const (
	// tokenUse is how long an installation token is used. It is valid for an hour.
	tokenUse = 50 * time.Minute
	// scopedLife is how long a cached token for git must remain valid to be handed out.
	scopedLife = 40 * time.Minute
	// tokenDelay is how long GitHub may answer 401 or 404 to a new token.
	tokenDelay = 20 * time.Second
)

func newApp(e endpoint, id int64, key string) (*app, error) {
	privateKey, err := jwt.ParseRSAPrivateKeyFromPEM([]byte(key))
	if err != nil {
		return nil, fmt.Errorf("%w: the App key must be the PEM file from the App's settings: %w", forge.ErrInvalid, err)
	}
	api, err := e.withToken(func(context.Context) (string, error) {
		// GitHub accepts a lifetime of ten minutes. The margins allow for clocks that differ.
		now := time.Now()
		return jwt.NewWithClaims(jwt.SigningMethodRS256, jwt.RegisteredClaims{
			Issuer: strconv.FormatInt(id, 10), IssuedAt: jwt.NewNumericDate(now.Add(-time.Minute)), ExpiresAt: jwt.NewNumericDate(now.Add(5 * time.Minute)),
		}).SignedString(privateKey)
	})
	return &app{endpoint: e, id: id, api: api, byRepo: map[string]*installation{}, byID: map[int64]*installation{}}, err
}

// find asks GitHub which installation covers a repository or, without a name, an organization.
func (a *app) find(ctx context.Context, owner, name string) (*gh.Installation, error) {
	if name == "" {
		found, _, err := a.api.Apps.GetOrganizationInstallation(ctx, owner)
		if hosted.StatusCode(err) == http.StatusNotFound {
			return nil, fmt.Errorf("organization %s: %w; check its name, and install the GitHub App on it", owner, forge.ErrNotFound)
		}
		return found, hosted.Classify(err)
	}
	found, _, err := a.api.Apps.GetRepositoryInstallation(ctx, owner, name)
	if hosted.StatusCode(err) == http.StatusNotFound {
		return nil, fmt.Errorf("repository %s/%s: %w; check its name, and install the GitHub App on it", owner, name, forge.ErrNotFound)
	}
	return found, hosted.Classify(err)
}

// installation is find with a cache.
func (a *app) installation(ctx context.Context, owner, name string) (*installation, error) {
	key := strings.ToLower(owner + "/" + name)
	a.mu.Lock()
	inst := a.byRepo[key]
	a.mu.Unlock()
	if inst != nil {
		return inst, nil
	}
	found, err := a.find(ctx, owner, name)
	if err != nil {
		return nil, err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if inst = a.byID[found.GetID()]; inst == nil {
		inst = &installation{id: found.GetID(), account: found.GetAccount().GetLogin(), scoped: map[scope]forge.Credentials{}}
		if inst.api, inst.limits, err = a.endpoint.withLimits(inst.current); err != nil {
			return nil, err
		}
	}
	a.byRepo[key], a.byID[inst.id] = inst, inst
	return inst, nil
}

func (inst *installation) current(context.Context) (string, error) {
	inst.mu.Lock()
	defer inst.mu.Unlock()
	return inst.token, nil
}

// renew replaces the installation's token if it is due.
func (a *app) renew(ctx context.Context, inst *installation, owner, name string) error {
	inst.mu.Lock()
	defer inst.mu.Unlock()
	if time.Now().Before(inst.renewAt) {
		return nil
	}
	token, err := a.createToken(ctx, inst, owner, name, gh.CreateInstallationTokenRequest{})
	if err == nil {
		inst.token, inst.renewAt = token.GetToken(), time.Now().Add(tokenUse)
	}
	return err
}

// createToken returns a token once it works for a repository. Until it has reached GitHub's
// replicas, a request with it would look like one for something that does not exist.
func (a *app) createToken(
	ctx context.Context, inst *installation, owner, name string, opts gh.CreateInstallationTokenRequest,
) (*gh.InstallationToken, error) {
	token, _, err := a.api.Apps.CreateInstallationToken(ctx, inst.id, opts)
	if err != nil {
		return nil, err
	}
	probe, err := a.endpoint.withToken(hosted.StaticToken(token.GetToken()))
	if err != nil {
		return nil, err
	}
	delays := retry.Backoff{Initial: 250 * time.Millisecond, Max: 2 * time.Second}
	for deadline := time.Now().Add(tokenDelay); time.Now().Before(deadline); {
		refusal := tryToken(ctx, probe, owner, name)
		code := hosted.StatusCode(refusal)
		if code != http.StatusUnauthorized && code != http.StatusNotFound {
			return token, nil
		}
		if found, err := a.find(ctx, owner, name); err != nil {
			return nil, err
		} else if found.GetID() != inst.id {
			return nil, refusal
		}
		if !retry.Pause(ctx, delays.Next()) {
			return nil, fmt.Errorf("%w: %w", forge.ErrUnavailable, ctx.Err())
		}
	}
	return nil, fmt.Errorf("%w: GitHub does not accept a new token for %s/%s yet", forge.ErrUnavailable, owner, name)
}

// tryToken sends a request that every token for a repository or an organization may make.
func tryToken(ctx context.Context, api *gh.Client, owner, name string) (err error) {
	if name == "" {
		_, _, err = api.Apps.ListRepos(ctx, &gh.ListOptions{PerPage: 1})
	} else {
		_, _, err = api.Repositories.Get(ctx, owner, name)
	}
	return err
}

// as calls do with the repository's installation. GitHub answers 401 or 404 when
// the App was reinstalled or the repository has moved to another installation, so
// as then looks the installation up again, and repeats the call if that can help.
func (a *app) as(ctx context.Context, owner, name string, do func(*installation) error) error {
	inst, err := a.installation(ctx, owner, name)
	if err != nil {
		return err
	}
	err = do(inst)
	code := hosted.StatusCode(err)
	if code != http.StatusUnauthorized && code != http.StatusNotFound {
		return err
	}
	a.mu.Lock()
	delete(a.byRepo, strings.ToLower(owner+"/"+name))
	a.mu.Unlock()
	if code == http.StatusUnauthorized {
		inst.mu.Lock()
		inst.renewAt = time.Time{}
		clear(inst.scoped)
		inst.mu.Unlock()
	}
	current, findErr := a.installation(ctx, owner, name)
	if findErr != nil {
		return findErr
	}
	if current != inst || code == http.StatusUnauthorized {
		return do(current)
	}
	return err
}

// permissionsFor returns the permissions to request. nil stands for all.
func (a *app) permissionsFor(ctx context.Context, owner, name string, use purpose) (*gh.InstallationPermissions, error) {
	if use == forCheckout {
		return &gh.InstallationPermissions{Contents: new("read")}, nil
	}
	found, err := a.find(ctx, owner, name)
	if err != nil || found.GetPermissions() == nil {
		return nil, err
	}
	kept := *found.Permissions
	kept.Administration, kept.OrganizationSelfHostedRunners = nil, nil
	if use == forJob {
		kept.Workflows = nil
	}
	if kept == *found.Permissions {
		return nil, nil
	}
	return &kept, nil
}

// repoCredentials returns a token for one repository.
func (a *app) repoCredentials(ctx context.Context, owner, name string, use purpose) (credentials forge.Credentials, err error) {
	key := scope{strings.ToLower(name), use}
	err = a.as(ctx, owner, name, func(inst *installation) error {
		inst.mu.Lock()
		maps.DeleteFunc(inst.scoped, func(_ scope, c forge.Credentials) bool { return time.Until(c.Expires) < scopedLife })
		credentials = inst.scoped[key]
		inst.mu.Unlock()
		if credentials.Password != "" {
			return nil
		}
		permissions, err := a.permissionsFor(ctx, owner, name, use)
		if err != nil {
			return err
		}
		token, err := a.createToken(ctx, inst, owner, name, gh.CreateInstallationTokenRequest{Repositories: []string{name}, Permissions: permissions})
		if err != nil {
			return err
		}
		credentials = forge.Credentials{Username: cloneUser, Password: token.GetToken(), Expires: token.GetExpiresAt().Time, Scoped: use == forCheckout}
		inst.mu.Lock()
		defer inst.mu.Unlock()
		inst.scoped[key] = credentials
		return nil
	})
	return credentials, hosted.Classify(err)
}
