package forgetest

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"path"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/hosted"
)

var _ forge.Hosted = (*Memory)(nil)

// enter applies the fault that Fail installed. The fault runs without the lock,
// so that it can block or change the forge.
func (m *Memory) enter(ctx context.Context, method string) error {
	m.mu.Lock()
	fault := m.fault
	m.mu.Unlock()
	if err := ctx.Err(); err != nil || fault == nil {
		return err
	}
	return fault(ctx, method)
}

// request runs one method on a repository, under the lock.
func request[T any](ctx context.Context, m *Memory, method, repo string, do func(*memoryRepo) (T, error)) (zero T, _ error) {
	if err := m.enter(ctx, method); err != nil {
		return zero, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	r := m.repos[repo]
	if r == nil {
		return zero, fmt.Errorf("repository %s: %w", repo, forge.ErrNotFound)
	}
	if r.info.Name != repo && slices.Contains([]string{"SetStatus", "UpsertComment", "InstallWebhook", "Merge"}, method) {
		return zero, fmt.Errorf("%w: the forge redirects to %s", forge.ErrInvalid, r.info.Name)
	}
	return do(r)
}

func (r *memoryRepo) commit(sha string) (memoryCommit, error) {
	c, ok := r.commits[sha]
	switch {
	case !forge.IsCommit(sha):
		return c, fmt.Errorf("%w: %q is not a commit", forge.ErrInvalid, sha)
	case !ok:
		return c, fmt.Errorf("commit %s: %w", sha, forge.ErrNotFound)
	}
	return c, nil
}

func (r *memoryRepo) pull(number int) (forge.PullRequest, error) {
	if number < 1 || number > len(r.pulls) {
		return forge.PullRequest{}, fmt.Errorf("pull request %d: %w", number, forge.ErrNotFound)
	}
	return r.pulls[number-1], nil
}

func (r *memoryRepo) diff(base, head string) forge.Changes {
	a, b := r.commits[base].files, r.commits[head].files
	var paths []string
	for _, name := range slices.Concat(slices.Collect(maps.Keys(a)), slices.Collect(maps.Keys(b))) {
		if a[name] != b[name] {
			paths = append(paths, name)
		}
	}
	slices.Sort(paths)
	return forge.Changes{Paths: slices.Compact(paths)}
}

func (r *memoryRepo) mergeBase(a, b string) string {
	for ; a != ""; a = r.commits[a].parent {
		for c := b; c != ""; c = r.commits[c].parent {
			if c == a {
				return a
			}
		}
	}
	return ""
}

// Repository implements forge.Forge.
func (m *Memory) Repository(ctx context.Context, repo string) (forge.Repository, error) {
	return request(ctx, m, "Repository", repo, func(r *memoryRepo) (forge.Repository, error) { return r.info, nil })
}

// RepositoryByID implements forge.RepositoryIDs.
func (m *Memory) RepositoryByID(ctx context.Context, id int64) (forge.Repository, error) {
	if err := m.enter(ctx, "RepositoryByID"); err != nil {
		return forge.Repository{}, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, r := range m.repos {
		if r.info.ID == id {
			return r.info, nil
		}
	}
	return forge.Repository{}, fmt.Errorf("repository %d: %w", id, forge.ErrNotFound)
}

// Refs implements forge.Forge.
func (m *Memory) Refs(ctx context.Context, repo string) ([]forge.Ref, error) {
	return request(ctx, m, "Refs", repo, func(r *memoryRepo) (refs []forge.Ref, _ error) {
		for _, name := range slices.Sorted(maps.Keys(r.refs)) {
			refs = append(refs, forge.Ref{Name: name, Commit: r.refs[name]})
		}
		return refs, nil
	})
}

// Commit implements forge.Forge.
func (m *Memory) Commit(ctx context.Context, repo, rev string) (forge.Commit, error) {
	return request(ctx, m, "Commit", repo, func(r *memoryRepo) (forge.Commit, error) {
		sha := rev
		if forge.IsRef(rev) {
			if sha = r.refs[rev]; sha == "" {
				return forge.Commit{}, fmt.Errorf("%s: %w", rev, forge.ErrNotFound)
			}
		}
		c, err := r.commit(sha)
		return c.Commit, err
	})
}

// ListFiles implements forge.Forge.
func (m *Memory) ListFiles(ctx context.Context, repo, commit, dir string) ([]forge.File, error) {
	return request(ctx, m, "ListFiles", repo, func(r *memoryRepo) (files []forge.File, _ error) {
		c, err := r.commit(commit)
		for _, name := range slices.Sorted(maps.Keys(c.files)) {
			if path.Dir(name) == path.Clean(dir) {
				files = append(files, forge.File{Path: name, Size: int64(len(c.files[name]))})
			}
		}
		return files, err
	})
}

// ReadFile implements forge.Forge.
func (m *Memory) ReadFile(ctx context.Context, repo, commit, path string, limit int64) ([]byte, error) {
	return request(ctx, m, "ReadFile", repo, func(r *memoryRepo) ([]byte, error) {
		c, err := r.commit(commit)
		content, ok := c.files[path]
		switch {
		case err != nil:
			return nil, err
		case !ok:
			return nil, fmt.Errorf("%s: %w", path, forge.ErrNotFound)
		case int64(len(content)) > min(limit, forge.MaxFileSize):
			return nil, fmt.Errorf("%s: %w", path, forge.ErrTooLarge)
		}
		return []byte(content), nil
	})
}

// Changes implements forge.Forge. As a forge may, it reports an
// incomplete list unless base is an ancestor of head.
func (m *Memory) Changes(ctx context.Context, repo, base, head string) (forge.Changes, error) {
	return request(ctx, m, "Changes", repo, func(r *memoryRepo) (forge.Changes, error) {
		if _, err := r.commit(head); err != nil {
			return forge.Changes{}, err
		}
		if r.mergeBase(base, head) != base {
			return forge.Changes{Incomplete: true}, nil
		}
		return r.diff(base, head), nil
	})
}

// CloneCredentials implements forge.Forge.
func (m *Memory) CloneCredentials(ctx context.Context, repo string) (forge.Credentials, error) {
	return request(ctx, m, "CloneCredentials", repo, func(*memoryRepo) (forge.Credentials, error) {
		return forge.Credentials{Username: BotLogin, Password: "token-of-" + BotLogin}, nil
	})
}

// ParseWebhook implements forge.Webhooks for deliveries that Sign created.
func (m *Memory) ParseWebhook(header http.Header, body []byte, secret string) (event forge.Event, _ error) {
	if secret == "" || header.Get(signatureHeader) != Signature(body, secret) {
		return event, forge.ErrSignature
	}
	if err := json.Unmarshal(body, &event); err != nil {
		return event, fmt.Errorf("%w: %w", forge.ErrInvalid, err)
	}
	return event, nil
}

// InstallWebhook implements forge.Webhooks.
func (m *Memory) InstallWebhook(ctx context.Context, repo, url, secret string) error {
	_, err := request(ctx, m, "InstallWebhook", repo, func(r *memoryRepo) (bool, error) {
		r.hooks[url] = secret
		return true, nil
	})
	return err
}

// RemoveWebhook implements forge.Webhooks.
func (m *Memory) RemoveWebhook(ctx context.Context, repo, url string) error {
	_, err := request(ctx, m, "RemoveWebhook", repo, func(r *memoryRepo) (bool, error) {
		delete(r.hooks, url)
		return true, nil
	})
	return err
}

// OpenPullRequests implements forge.PullRequests.
func (m *Memory) OpenPullRequests(ctx context.Context, repo string) ([]forge.PullRequest, error) {
	return request(ctx, m, "OpenPullRequests", repo, func(r *memoryRepo) ([]forge.PullRequest, error) {
		return slices.DeleteFunc(slices.Clone(r.pulls), func(p forge.PullRequest) bool { return !p.Open }), nil
	})
}

// UpdatedPullRequests implements forge.PullUpdates.
func (m *Memory) UpdatedPullRequests(ctx context.Context, repo string, since time.Time) ([]forge.PullRequest, error) {
	return request(ctx, m, "UpdatedPullRequests", repo, func(r *memoryRepo) ([]forge.PullRequest, error) {
		return slices.DeleteFunc(slices.Clone(r.pulls), func(p forge.PullRequest) bool { return p.Updated.Before(since) }), nil
	})
}

// MergedPullRequests implements forge.PullRequests.
func (m *Memory) MergedPullRequests(ctx context.Context, repo string, since time.Time) ([]forge.PullRequest, error) {
	return request(ctx, m, "MergedPullRequests", repo, func(r *memoryRepo) ([]forge.PullRequest, error) {
		return slices.DeleteFunc(slices.Clone(r.pulls), func(p forge.PullRequest) bool { return !p.Merged || p.Updated.Before(since) }), nil
	})
}

// PullRequest implements forge.PullRequests.
func (m *Memory) PullRequest(ctx context.Context, repo string, number int) (forge.PullRequest, error) {
	return request(ctx, m, "PullRequest", repo, func(r *memoryRepo) (forge.PullRequest, error) { return r.pull(number) })
}

// PullRequestChanges implements forge.PullRequests.
func (m *Memory) PullRequestChanges(ctx context.Context, repo string, number int) (forge.Changes, error) {
	return request(ctx, m, "PullRequestChanges", repo, func(r *memoryRepo) (forge.Changes, error) {
		p, err := r.pull(number)
		return r.diff(r.mergeBase(p.BaseCommit, p.HeadCommit), p.HeadCommit), err
	})
}

// RecentComments implements forge.Comments.
func (m *Memory) RecentComments(ctx context.Context, repo string, since time.Time) ([]forge.Comment, error) {
	return request(ctx, m, "RecentComments", repo, func(r *memoryRepo) (comments []forge.Comment, _ error) {
		for _, c := range r.comments {
			if !c.updated.Before(since.Truncate(time.Second)) {
				comments = append(comments, c.Comment)
			}
		}
		return comments, nil
	})
}

// Comment implements forge.Comments.
func (m *Memory) Comment(ctx context.Context, repo string, id int64) (forge.Comment, error) {
	return request(ctx, m, "Comment", repo, func(r *memoryRepo) (forge.Comment, error) {
		for _, c := range r.comments {
			if c.ID == id {
				return c.Comment, nil
			}
		}
		return forge.Comment{}, fmt.Errorf("comment %d: %w", id, forge.ErrNotFound)
	})
}

// UpsertComment implements forge.Comments.
func (m *Memory) UpsertComment(ctx context.Context, repo string, number int, marker, body string) (int64, error) {
	return request(ctx, m, "UpsertComment", repo, func(r *memoryRepo) (int64, error) {
		if _, err := r.pull(number); err != nil {
			return 0, err
		}
		text, err := hosted.MarkComment(marker, body)
		if err != nil {
			return 0, err
		}
		for i := range r.comments {
			if c := &r.comments[i]; c.Number == number && c.marker == marker {
				if c.Body != text {
					c.Body, c.Edited, c.updated = text, true, time.Now()
				}
				return c.ID, nil
			}
		}
		return m.comment(r, number, BotLogin, marker, text).ID, nil
	})
}

// SetStatus implements forge.Statuses.
func (m *Memory) SetStatus(ctx context.Context, repo, commit string, status forge.Status) error {
	_, err := request(ctx, m, "SetStatus", repo, func(r *memoryRepo) (bool, error) {
		_, err := r.commit(commit)
		if err == nil && !reflect.DeepEqual(latest(r.statuses[commit], status.Name), status) {
			r.statuses[commit] = append(r.statuses[commit], status)
		}
		return true, err
	})
	return err
}

// Release implements forge.Releases. A Memory has no releases.
func (m *Memory) Release(_ context.Context, _, tag string) (forge.Release, error) {
	return forge.Release{}, fmt.Errorf("release %s: %w", tag, forge.ErrNotFound)
}

// Self implements forge.Access.
func (m *Memory) Self(ctx context.Context) (forge.User, error) {
	if err := m.enter(ctx, "Self"); err != nil {
		return forge.User{}, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.user(BotLogin), nil
}

// Permission implements forge.Access.
func (m *Memory) Permission(ctx context.Context, repo, login string) (forge.Permission, error) {
	return request(ctx, m, "Permission", repo, func(r *memoryRepo) (forge.Permission, error) { return r.permissions[login], nil })
}

// VerifyAdmin implements forge.Access for tokens that Grant returned.
func (m *Memory) VerifyAdmin(ctx context.Context, repo, token string) (forge.User, error) {
	if err := m.enter(ctx, "VerifyAdmin"); err != nil {
		return forge.User{}, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	login, ok := strings.CutPrefix(token, "token-of-")
	if r := m.repos[repo]; !ok || r == nil || r.permissions[login] < forge.PermissionAdmin {
		return forge.User{}, fmt.Errorf("%w: the token does not administer %s", forge.ErrDenied, repo)
	}
	return m.user(login), nil
}
