// Package github implements forge.Hosted for github.com and GitHub Enterprise. As
// a GitHub App it writes check runs, and creates a read-only token for each
// checkout. With a personal access token it writes commit statuses.
package github

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"

	gh "github.com/google/go-github/v94/github"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/check"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/hosted"
	"github.com/slipway-ci/slipway/coordinator/forges/ratelimit"
)

const (
	cloneUser   = "x-access-token"
	maxPageSize = 100
	// GitHub lists at most this many files of a comparison and of a pull request.
	maxComparedFiles = 300
	maxPullFiles     = 3000
)

type client struct {
	webURL   string
	endpoint endpoint
	pageSize int
	// Either app is set, or token, api and limits.
	app    *app
	token  string
	api    *gh.Client
	limits *ratelimit.Limiter

	objects *hosted.Objects
	locks   hosted.Locks
	self    atomic.Pointer[forge.User]
}

// New returns the forge at cfg.URL, which defaults to github.com. It sends no request.
func New(cfg forge.Config) (forge.Hosted, error) {
	network, err := hosted.Network(cfg.CACert)
	if err != nil {
		return nil, err
	}
	return newOn(network, cfg)
}

func newOn(network http.RoundTripper, cfg forge.Config) (forge.Hosted, error) {
	web, err := hosted.ParseURL(cmp.Or(cfg.URL, "https://github.com"))
	if err != nil {
		return nil, err
	}
	c := &client{webURL: web.String(), endpoint: endpoint{apiURL(web), network}, pageSize: maxPageSize, token: cfg.Token}
	c.objects = hosted.NewObjects(c.tree, c.blob)
	switch {
	case cfg.Token == "" && cfg.AppID > 0 && cfg.AppKey != "":
		c.app, err = newApp(c.endpoint, cfg.AppID, cfg.AppKey)
	case cfg.Token != "" && cfg.AppID == 0 && cfg.AppKey == "":
		c.api, c.limits, err = c.endpoint.withLimits(hosted.StaticToken(cfg.Token))
	default:
		err = fmt.Errorf("%w: GitHub needs either an App ID with its private key, or a token", forge.ErrInvalid)
	}
	if err != nil {
		return nil, err
	}
	return c, nil
}

// apiURL distinguishes GitHub's own servers from GitHub Enterprise Server.
func apiURL(web *url.URL) string {
	if host := strings.ToLower(web.Host); host == "github.com" || strings.HasSuffix(host, ".ghe.com") {
		return "https://api." + host + "/"
	}
	return web.String() + "/api/v3/"
}

// Budget implements ratelimit.Reporter.
func (c *client) Budget(repo string) (ratelimit.Budget, bool) {
	if c.app == nil {
		return c.limits.Budget()
	}
	c.app.mu.Lock()
	inst := c.app.byRepo[strings.ToLower(repo)]
	c.app.mu.Unlock()
	if inst == nil {
		return ratelimit.Budget{}, false
	}
	budget, ok := inst.limits.Budget()
	budget.Account = inst.account
	return budget, ok
}

// target is a repository with the API client that has access to it.
type target struct {
	*gh.Client
	owner, name string
}

// call sends one request about a repository.
func call[T any](ctx context.Context, c *client, repo string, do func(target) (T, *gh.Response, error)) (result T, _ error) {
	owner, name, err := forge.SplitRepo(repo)
	if err != nil {
		return result, err
	}
	return callOn(ctx, c, owner, name, do)
}

// callOn sends one request about a repository or, without a name, an organization.
func callOn[T any](ctx context.Context, c *client, owner, name string, do func(target) (T, *gh.Response, error)) (result T, err error) {
	send := func(api *gh.Client) (err error) {
		result, _, err = do(target{api, owner, name})
		return err
	}
	if c.app == nil {
		err = send(c.api)
	} else {
		err = c.app.as(ctx, owner, name, func(inst *installation) error {
			if err := c.app.renew(ctx, inst, owner, name); err != nil {
				return err
			}
			return send(inst.api)
		})
	}
	// GitHub has two more ways to say that a commit does not exist.
	if status, ok := errors.AsType[*hosted.StatusError](err); ok &&
		(strings.HasPrefix(status.Message, "No commit found") || strings.HasPrefix(status.Message, "Git Repository is empty")) {
		err = fmt.Errorf("%s/%s: %w: %s", owner, name, forge.ErrNotFound, status.Message)
	}
	return result, hosted.Classify(err)
}

// list is listOn for a repository.
func list[T any](ctx context.Context, c *client, repo string, do func(target, gh.ListOptions) ([]T, *gh.Response, error)) ([]T, error) {
	owner, name, err := forge.SplitRepo(repo)
	if err != nil {
		return nil, err
	}
	return listOn(ctx, c, owner, name, do)
}

// listOn reads all pages. It continues after a full page even without a Link header,
// which a cached response lacks if the list has grown since.
func listOn[T any](ctx context.Context, c *client, owner, name string, do func(target, gh.ListOptions) ([]T, *gh.Response, error)) ([]T, error) {
	return hosted.Pages(func(page int) (items []T, more bool, err error) {
		items, err = callOn(ctx, c, owner, name, func(t target) ([]T, *gh.Response, error) {
			items, resp, err := do(t, gh.ListOptions{Page: page, PerPage: c.pageSize})
			more = err == nil && resp.NextPage != 0
			return items, resp, err
		})
		return items, more || len(items) == c.pageSize, err
	})
}

func (c *client) Repository(ctx context.Context, repo string) (forge.Repository, error) {
	r, err := call(ctx, c, repo, func(t target) (*gh.Repository, *gh.Response, error) { return t.Repositories.Get(ctx, t.owner, t.name) })
	if err != nil {
		return forge.Repository{}, err
	}
	return forge.Repository{
		ID: r.GetID(), Name: r.GetFullName(), DefaultBranch: r.GetDefaultBranch(), WebURL: r.GetHTMLURL(), Private: r.GetPrivate(),
		// Not the server's own clone URL: the token goes only to the configured address.
		CloneURL: c.webURL + "/" + r.GetFullName() + ".git",
	}, nil
}

func (c *client) Refs(ctx context.Context, repo string) ([]forge.Ref, error) {
	branches, err := list(ctx, c, repo, func(t target, page gh.ListOptions) ([]*gh.Branch, *gh.Response, error) {
		return t.Repositories.ListBranches(ctx, t.owner, t.name, &gh.BranchListOptions{ListOptions: page})
	})
	if err != nil {
		return nil, err
	}
	tags, err := list(ctx, c, repo, func(t target, page gh.ListOptions) ([]*gh.RepositoryTag, *gh.Response, error) {
		return t.Repositories.ListTags(ctx, t.owner, t.name, &page)
	})
	if err != nil {
		return nil, err
	}
	var refs []forge.Ref
	for _, b := range branches {
		refs = append(refs, forge.Ref{Name: forge.BranchPrefix + b.GetName(), Commit: b.GetCommit().GetSHA()})
	}
	for _, t := range tags {
		refs = append(refs, forge.Ref{Name: forge.TagPrefix + t.GetName(), Commit: t.GetCommit().GetSHA()})
	}
	return hosted.SortedBy(refs, func(r forge.Ref) string { return r.Name }), nil
}

func (c *client) Commit(ctx context.Context, repo, rev string) (forge.Commit, error) {
	if err := check.Revision(rev); err != nil {
		return forge.Commit{}, err
	}
	sha, err := rev, error(nil)
	if !forge.IsCommit(rev) {
		if sha, err = c.resolve(ctx, repo, rev); err != nil {
			return forge.Commit{}, err
		}
	}
	commit, err := call(ctx, c, repo, func(t target) (*gh.Commit, *gh.Response, error) { return t.Git.GetCommit(ctx, t.owner, t.name, sha) })
	if err != nil {
		return forge.Commit{}, err
	}
	return forge.Commit{
		SHA: commit.GetSHA(), Message: strings.TrimSpace(commit.GetMessage()), Author: commit.GetAuthor().GetName(), Time: commit.GetCommitter().GetDate().Time,
	}, nil
}

// resolve follows a ref through any annotated tags to its commit.
func (c *client) resolve(ctx context.Context, repo, name string) (string, error) {
	ref, err := call(ctx, c, repo, func(t target) (*gh.Reference, *gh.Response, error) { return t.Git.GetRef(ctx, t.owner, t.name, name) })
	object := ref.GetObject()
	for depth := 0; err == nil && object.GetType() == "tag" && depth < 10; depth++ {
		var tag *gh.Tag
		tag, err = call(ctx, c, repo, func(t target) (*gh.Tag, *gh.Response, error) {
			return t.Git.GetTag(ctx, t.owner, t.name, object.GetSHA())
		})
		object = tag.GetObject()
	}
	if err == nil && object.GetType() != "commit" {
		err = fmt.Errorf("commit of %s: %w", name, forge.ErrNotFound)
	}
	return object.GetSHA(), err
}

func (c *client) ListFiles(ctx context.Context, repo, commit, dir string) ([]forge.File, error) {
	return c.objects.ListFiles(ctx, repo, commit, dir)
}

func (c *client) ReadFile(ctx context.Context, repo, commit, path string, limit int64) ([]byte, error) {
	return c.objects.ReadFile(ctx, repo, commit, path, limit)
}

func (c *client) tree(ctx context.Context, repo, sha string) ([]hosted.Entry, error) {
	tree, err := call(ctx, c, repo, func(t target) (*gh.Tree, *gh.Response, error) { return t.Git.GetTree(ctx, t.owner, t.name, sha, false) })
	switch {
	case hosted.StatusCode(err) == http.StatusUnprocessableEntity:
		return nil, fmt.Errorf("commit %s of %s: %w", sha, repo, forge.ErrNotFound)
	case err != nil:
		return nil, err
	case tree.GetTruncated():
		return nil, fmt.Errorf("a directory of %s is %w for GitHub to list", repo, forge.ErrTooLarge)
	}
	var entries []hosted.Entry
	for _, e := range tree.GetEntries() {
		entries = append(entries, hosted.Entry{Name: e.GetPath(), Mode: e.GetMode(), Type: e.GetType(), SHA: e.GetSHA(), Size: int64(e.GetSize())})
	}
	return entries, nil
}

func (c *client) blob(ctx context.Context, repo, sha string) ([]byte, error) {
	blob, err := call(ctx, c, repo, func(t target) (*gh.Blob, *gh.Response, error) { return t.Git.GetBlob(ctx, t.owner, t.name, sha) })
	if err != nil {
		return nil, err
	}
	content, err := base64.StdEncoding.DecodeString(blob.GetContent())
	return content, hosted.Classify(err)
}

func (c *client) Changes(ctx context.Context, repo, base, head string) (forge.Changes, error) {
	if err := check.Commits(base, head); err != nil {
		return forge.Changes{}, err
	}
	// The pages divide the commits. The first page has all the files.
	diff, err := call(ctx, c, repo, func(t target) (*gh.CommitsComparison, *gh.Response, error) {
		return t.Repositories.CompareCommits(ctx, t.owner, t.name, base, head, &gh.ListOptions{PerPage: 1})
	})
	if errors.Is(err, forge.ErrNotFound) || errors.Is(err, forge.ErrTooLarge) || hosted.StatusCode(err) == http.StatusUnprocessableEntity {
		// The base was pruned or is unrelated, or the diff is too large to produce.
		_, err = c.Commit(ctx, repo, head)
		return forge.Changes{Incomplete: true}, err
	} else if err != nil {
		return forge.Changes{}, err
	}
	// GitHub compares with the merge base, so it omits what only base has changed.
	if diff.GetBehindBy() > 0 {
		return c.objects.Diff(ctx, repo, base, head)
	}
	listed := changes(diff.GetFiles(), len(diff.GetFiles()) >= maxComparedFiles)
	if !listed.Incomplete {
		return listed, nil
	}
	// Gates stay closed on an incomplete list, so the trees are worth their requests.
	compared, err := c.objects.Diff(ctx, repo, base, head)
	return hosted.NewChanges(append(compared.Paths, listed.Paths...), compared.Incomplete), err
}

func changes(files []*gh.CommitFile, incomplete bool) forge.Changes {
	var paths []string
	for _, f := range files {
		paths = append(paths, f.GetFilename(), f.GetPreviousFilename())
	}
	return hosted.NewChanges(paths, incomplete)
}

func (c *client) CloneCredentials(ctx context.Context, repo string) (forge.Credentials, error) {
	if c.app == nil {
		return forge.Credentials{Username: cloneUser, Password: c.token}, nil
	}
	owner, name, err := forge.SplitRepo(repo)
	if err != nil {
		return forge.Credentials{}, err
	}
	return c.app.repoCredentials(ctx, owner, name, forCheckout)
}

// JobCredentials returns the credentials behind a job's GITHUB_TOKEN. With an App, GitHub refuses their pushes to .github/workflows.
func (c *client) JobCredentials(ctx context.Context, repo string) (forge.Credentials, error) {
	owner, name, err := forge.SplitRepo(repo)
	if err != nil || c.app == nil {
		return forge.Credentials{Username: cloneUser, Password: c.token}, err
	}
	return c.app.repoCredentials(ctx, owner, name, forJob)
}

func convertUser(u *gh.User) forge.User {
	return forge.User{ID: u.GetID(), Login: u.GetLogin(), Bot: u.GetType() == "Bot"}
}

// Self has no ID for an App, whose own credentials cannot read accounts.
func (c *client) Self(ctx context.Context) (forge.User, error) {
	var self forge.User
	if c.app != nil {
		app, _, err := c.app.api.Apps.Get(ctx, "")
		if err != nil {
			return self, hosted.Classify(err)
		}
		self = forge.User{Login: app.GetSlug() + "[bot]", Bot: true}
	} else {
		user, _, err := c.api.Users.Get(ctx, "")
		if err != nil {
			return self, hosted.Classify(err)
		}
		self = convertUser(user)
	}
	c.self.Store(&self)
	return self, nil
}

func (c *client) Permission(ctx context.Context, repo, login string) (forge.Permission, error) {
	if _, _, err := forge.SplitRepo(login + "/" + login); err != nil {
		return forge.PermissionNone, nil // no user can have this name
	}
	level, err := call(ctx, c, repo, func(t target) (*gh.RepositoryPermissionLevel, *gh.Response, error) {
		return t.Repositories.GetPermissionLevel(ctx, t.owner, t.name, login)
	})
	if errors.Is(err, forge.ErrNotFound) {
		_, err = c.Repository(ctx, repo) // an unknown user and an unknown repository are both 404
	}
	// GitHub reports the role "maintain" as write, and "triage" as read.
	return map[string]forge.Permission{"read": forge.PermissionRead, "write": forge.PermissionWrite, "admin": forge.PermissionAdmin}[level.GetPermission()], err
}

func (c *client) VerifyAdmin(ctx context.Context, repo, token string) (forge.User, error) {
	owner, name, err := forge.SplitRepo(repo)
	if err != nil {
		return forge.User{}, err
	}
	caller, err := c.endpoint.withToken(hosted.StaticToken(token))
	if err != nil {
		return forge.User{}, hosted.Classify(err)
	}
	r, _, err := caller.Repositories.Get(ctx, owner, name)
	if errors.Is(err, forge.ErrNotFound) || err == nil && !r.GetPermissions().GetAdmin() {
		err = fmt.Errorf("%w: the token's owner is not an administrator of %s", forge.ErrDenied, repo)
	}
	if err != nil {
		return forge.User{}, hosted.Classify(err)
	}
	user, _, err := caller.Users.Get(ctx, "")
	return convertUser(user), hosted.Classify(err)
}
