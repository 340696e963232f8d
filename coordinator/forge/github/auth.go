package github

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/bradleyfalzon/ghinstallation/v2"
	gh "github.com/google/go-github/v88/github"

	"github.com/slipway-ci/slipway/coordinator/forge"
	"github.com/slipway-ci/slipway/coordinator/forge/internal/hosted"
)

// endpoint creates API clients for one GitHub server.
type endpoint struct {
	url     string
	network http.RoundTripper
}

func (e endpoint) client(transport http.RoundTripper) (*gh.Client, error) {
	// hosted.Transport keeps track of rate limits.
	return gh.NewClient(gh.WithHTTPClient(hosted.Client(transport)), gh.WithURLs(&e.url, &e.url), gh.WithDisableRateLimitCheck())
}

func (e endpoint) withToken(token func(context.Context) (string, error)) (*gh.Client, error) {
	return e.client(&hosted.Transport{Network: e.network, Token: token})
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
	id  int64
	api *gh.Client

	mu      sync.Mutex
	token   string
	renewAt time.Time
}

// tokenUse is how long an installation token is used. It is valid for an hour.
const tokenUse = 50 * time.Minute

func newApp(e endpoint, id int64, key string) (*app, error) {
	signer, err := ghinstallation.NewAppsTransport(&hosted.Transport{Network: e.network}, id, []byte(key))
	if err != nil {
		return nil, fmt.Errorf("%w: the App key must be the PEM file from the App's settings: %w", forge.ErrInvalid, err)
	}
	api, err := e.client(signer)
	return &app{endpoint: e, id: id, api: api, byRepo: map[string]*installation{}, byID: map[int64]*installation{}}, err
}

// find asks GitHub which installation covers a repository.
func (a *app) find(ctx context.Context, owner, name string) (*gh.Installation, error) {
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
		inst = &installation{id: found.GetID()}
		if inst.api, err = a.endpoint.withToken(func(ctx context.Context) (string, error) { return a.token(ctx, inst) }); err != nil {
			return nil, err
		}
	}
	a.byRepo[key], a.byID[inst.id] = inst, inst
	return inst, nil
}

func (a *app) token(ctx context.Context, inst *installation) (string, error) {
	inst.mu.Lock()
	defer inst.mu.Unlock()
	if time.Now().After(inst.renewAt) {
		token, _, err := a.api.Apps.CreateInstallationToken(ctx, inst.id, &gh.InstallationTokenOptions{})
		if err != nil {
			return "", err
		}
		inst.token, inst.renewAt = token.GetToken(), time.Now().Add(tokenUse)
	}
	return inst.token, nil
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

// cloneCredentials creates a token that can only read one repository.
func (a *app) cloneCredentials(ctx context.Context, owner, name string) (credentials forge.Credentials, err error) {
	err = a.as(ctx, owner, name, func(inst *installation) error {
		token, _, err := a.api.Apps.CreateInstallationToken(ctx, inst.id, &gh.InstallationTokenOptions{
			Repositories: []string{name}, Permissions: &gh.InstallationPermissions{Contents: new("read")},
		})
		if err == nil {
			credentials = forge.Credentials{Username: cloneUser, Password: token.GetToken(), Expires: token.GetExpiresAt().Time, Scoped: true}
		}
		return err
	})
	return credentials, hosted.Classify(err)
}
