package gitea

import (
	"context"
	"net/url"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
)

func (c *client) Release(ctx context.Context, repo, tag string) (forge.Release, error) {
	r, err := get[struct {
		ID                int64
		Name, Body        string
		Draft, Prerelease bool
		Author            user
		Target            string    `json:"target_commitish"`
		WebURL            string    `json:"html_url"`
		Created           time.Time `json:"created_at"`
		Published         time.Time `json:"published_at"`
	}](ctx, c.api, repo, "/releases/tags/"+url.PathEscape(tag))
	return forge.Release{
		ID: r.ID, Tag: tag, Target: r.Target, Name: r.Name, Body: r.Body, WebURL: r.WebURL, Draft: r.Draft, Prerelease: r.Prerelease,
		Author: r.Author.convert(), Created: r.Created, Published: r.Published,
	}, err
}
