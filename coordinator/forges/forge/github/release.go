package github

import (
	"context"
	"net/url"

	gh "github.com/google/go-github/v94/github"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
)

// releaseEvent is optional for an App: only GitHub Actions workflows use it.
const releaseEvent = "release"

func (c *client) Release(ctx context.Context, repo, tag string) (forge.Release, error) {
	r, err := call(ctx, c, repo, func(t target) (*gh.RepositoryRelease, *gh.Response, error) {
		return t.Repositories.GetReleaseByTag(ctx, t.owner, t.name, url.PathEscape(tag))
	})
	if err != nil {
		return forge.Release{}, err
	}
	return forge.Release{
		ID: r.GetID(), Tag: tag, Target: r.GetTargetCommitish(), Name: r.GetName(), Body: r.GetBody(), WebURL: r.GetHTMLURL(),
		Draft: r.GetDraft(), Prerelease: r.GetPrerelease(), Author: convertUser(r.Author),
		Created: r.GetCreatedAt().Time, Published: r.GetPublishedAt().Time,
	}, nil
}
