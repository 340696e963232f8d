package forge

import (
	"context"
	"time"
)

// Releases reads releases.
type Releases interface {
	// Release returns the release of a tag, or ErrNotFound.
	Release(ctx context.Context, repo, tag string) (Release, error)
}

// Release is a tag with notes and files.
type Release struct {
	ID                 int64
	Tag, Target        string
	Name, Body, WebURL string
	Draft, Prerelease  bool
	Author             User
	Created, Published time.Time
}
