// Package gitea implements forge.Hosted for Gitea and Forgejo, with the access
// token of an account that administers the linked repositories.
package gitea

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/check"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/hosted"
)

type client struct {
	api     api
	url     string
	token   string
	network http.RoundTripper
	objects *hosted.Objects
	commits hosted.Cache[forge.Commit]
	locks   hosted.Locks
	self    atomic.Pointer[forge.User]
}

// New returns the forge at cfg.URL. It sends no request.
func New(cfg forge.Config) (forge.Hosted, error) {
	base, err := hosted.ParseURL(cfg.URL)
	if err != nil {
		return nil, err
	}
	if cfg.Token == "" {
		return nil, fmt.Errorf("%w: Gitea needs an access token", forge.ErrInvalid)
	}
	network, err := hosted.Network(cfg.CACert)
	if err != nil {
		return nil, err
	}
	c := &client{api: newAPI(base.String(), network, cfg.Token), url: base.String(), token: cfg.Token, network: network}
	c.commits = hosted.NewCache[forge.Commit]()
	c.objects = hosted.NewObjects(c.tree, c.blob)
	return c, nil
}

func (c *client) Repository(ctx context.Context, repo string) (forge.Repository, error) {
	r, err := get[repository](ctx, c.api, repo, "")
	if err != nil {
		return forge.Repository{}, err
	}
	return c.describe(r), nil
}

func (c *client) RepositoryByID(ctx context.Context, id int64) (forge.Repository, error) {
	var r repository
	if _, err := c.api.send(ctx, http.MethodGet, fmt.Sprint("/repositories/", id), nil, &r); err != nil {
		return forge.Repository{}, err
	}
	return c.describe(r), nil
}

func (c *client) describe(r repository) forge.Repository {
	return forge.Repository{
		ID: r.ID, Name: r.FullName, DefaultBranch: r.DefaultBranch, WebURL: r.HTMLURL, Private: r.Private || r.Internal,
		// Not the server's own clone URL: the token goes only to the configured address.
		CloneURL: c.url + "/" + r.FullName + ".git",
	}
}

func (c *client) Refs(ctx context.Context, repo string) ([]forge.Ref, error) {
	heads, err := c.matchingRefs(ctx, repo, "refs/heads")
	if err != nil {
		return nil, err
	}
	var refs []forge.Ref
	for name, commit := range heads {
		if strings.HasPrefix(name, forge.BranchPrefix) {
			refs = append(refs, forge.Ref{Name: name, Commit: commit})
		}
	}
	// Unlike git/refs, this list resolves annotated tags.
	tags, err := list[struct {
		Name   string
		Commit struct{ SHA string }
	}](ctx, c.api, repo, "/tags", nil)
	if err != nil && (len(refs) > 0 || !isEmptyRepository(err)) {
		return nil, err
	}
	for _, tag := range tags {
		refs = append(refs, forge.Ref{Name: forge.TagPrefix + tag.Name, Commit: tag.Commit.SHA})
	}
	return hosted.SortedBy(refs, func(r forge.Ref) string { return r.Name }), nil
}

func isEmptyRepository(err error) bool { return hosted.StatusCode(err) == http.StatusConflict }

// matchingRefs returns the objects of the refs whose names start with prefix.
func (c *client) matchingRefs(ctx context.Context, repo, prefix string) (map[string]string, error) {
	path := (&url.URL{Path: "/git/" + prefix}).EscapedPath()
	refs, err := get[oneOrMany[gitRef]](ctx, c.api, repo, path)
	if errors.Is(err, forge.ErrNotFound) || isEmptyRepository(err) {
		_, err = c.Repository(ctx, repo) // no match and no repository are both 404
	}
	objects := map[string]string{}
	for _, ref := range refs {
		objects[ref.Ref] = ref.Object.SHA
	}
	return objects, err
}

func (c *client) Commit(ctx context.Context, repo, rev string) (forge.Commit, error) {
	if err := check.Revision(rev); err != nil {
		return forge.Commit{}, err
	}
	sha := rev
	if !forge.IsCommit(rev) {
		refs, err := c.matchingRefs(ctx, repo, rev)
		if err != nil {
			return forge.Commit{}, err
		}
		if sha = refs[rev]; sha == "" {
			return forge.Commit{}, fmt.Errorf("%s of %s: %w", rev, repo, forge.ErrNotFound)
		}
	}
	if commit, ok := c.commits.Get(repo + " " + sha); ok {
		return commit, nil
	}
	found, err := get[struct {
		SHA    string
		Commit struct {
			Message   string
			Author    struct{ Name string }
			Committer struct{ Date time.Time }
		}
	}](ctx, c.api, repo, "/git/commits/"+sha+"?stat=false&verification=false&files=false")
	if err != nil {
		return forge.Commit{}, err
	}
	commit := forge.Commit{SHA: found.SHA, Message: strings.TrimSpace(found.Commit.Message), Author: found.Commit.Author.Name, Time: found.Commit.Committer.Date}
	c.commits.Put(repo+" "+sha, commit, len(commit.Message))
	return commit, nil
}

func (c *client) ListFiles(ctx context.Context, repo, commit, dir string) ([]forge.File, error) {
	return c.objects.ListFiles(ctx, repo, commit, dir)
}

func (c *client) ReadFile(ctx context.Context, repo, commit, path string, limit int64) ([]byte, error) {
	return c.objects.ReadFile(ctx, repo, commit, path, limit)
}

// Changes compares trees, because Gitea's compare endpoint has no limit on its
// work and lists files only per commit.
func (c *client) Changes(ctx context.Context, repo, base, head string) (forge.Changes, error) {
	return c.objects.Diff(ctx, repo, base, head)
}

func (c *client) tree(ctx context.Context, repo, sha string) ([]hosted.Entry, error) {
	seen := 0
	return hosted.Pages(func(page int) ([]hosted.Entry, bool, error) {
		tree, err := get[struct {
			Tree  []hosted.Entry
			Total int `json:"total_count"`
		}](ctx, c.api, repo, fmt.Sprintf("/git/trees/%s?page=%d", sha, page))
		if hosted.StatusCode(err) == http.StatusBadRequest || isEmptyRepository(err) {
			err = fmt.Errorf("commit %s of %s: %w", sha, repo, forge.ErrNotFound)
		}
		seen += len(tree.Tree)
		return tree.Tree, seen < tree.Total, err
	})
}

func (c *client) blob(ctx context.Context, repo, sha string) ([]byte, error) {
	blob, err := get[struct{ Content []byte }](ctx, c.api, repo, "/git/blobs/"+sha)
	return blob.Content, err
}

// CloneCredentials returns the configured token: Gitea cannot derive a narrower one.
func (c *client) CloneCredentials(ctx context.Context, _ string) (forge.Credentials, error) {
	self, err := c.cachedSelf(ctx)
	if err != nil {
		return forge.Credentials{}, err
	}
	return forge.Credentials{Username: self.Login, Password: c.token}, nil
}

func (c *client) Self(ctx context.Context) (forge.User, error) {
	var u user
	if _, err := c.api.send(ctx, http.MethodGet, "/user", nil, &u); err != nil {
		return forge.User{}, err
	}
	self := u.convert()
	c.self.Store(&self)
	return self, nil
}

func (c *client) cachedSelf(ctx context.Context) (forge.User, error) {
	if self := c.self.Load(); self != nil {
		return *self, nil
	}
	return c.Self(ctx)
}

func (c *client) VerifyAdmin(ctx context.Context, repo, token string) (forge.User, error) {
	caller := newAPI(c.url, c.network, token)
	r, err := get[repository](ctx, caller, repo, "")
	if errors.Is(err, forge.ErrNotFound) || err == nil && !r.Permissions.Admin {
		err = fmt.Errorf("%w: the token's owner is not an administrator of %s", forge.ErrDenied, repo)
	}
	if err != nil {
		return forge.User{}, err
	}
	var owner user
	_, err = caller.send(ctx, http.MethodGet, "/user", nil, &owner)
	return owner.convert(), err
}
