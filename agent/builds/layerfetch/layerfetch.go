// Package layerfetch pulls a build's layer caches into a new engine while the step's code is being checked out. The builder
// still decides which caches it imports. BuildKit then finds their layers by their digests, and downloads only the others.
package layerfetch

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/agent/builds/engineapi"
	"github.com/slipway-ci/slipway/agent/runs/preparation"
	"github.com/slipway-ci/slipway/shared/builds/buildjob"
	"github.com/slipway-ci/slipway/shared/ci"
)

// maxWait bounds how long a pull can delay the build after the checkout.
const maxWait = 2 * time.Minute

// Request describes one build.
type Request struct {
	Engine engineapi.Client
	// Repository is the engine's name of the image, and Auth the value of engineapi.AuthHeader for it.
	Repository, Auth string
	Trust            ci.Trust
	Arch             string
	// Tags lists the repository's tags that sort after a text.
	Tags func(ctx context.Context, after string) ([]string, error)
	// Checkout ends when the build could start.
	Checkout context.Context
	Say      func(string)
}

// Fetch pulls one cache after the other, because they share layers. It starts no pull after the checkout: from then on,
// BuildKit knows which layers the build needs. An engine that has built the repository's image gets nothing.
func Fetch(ctx context.Context, r Request) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(r.Checkout, func() { time.AfterFunc(maxWait, cancel) })()
	last, err := r.Engine.Inspect(ctx, r.Repository+":"+buildjob.LastTag(r.Trust, r.Arch))
	if err != nil || last.ID != "" {
		return err
	}
	tags, err := r.cacheTags(ctx)
	if err != nil {
		return err
	}
	for _, tag := range tags {
		if r.Checkout.Err() != nil {
			break
		}
		err = r.pull(ctx, tag)
		if err != nil {
			return fmt.Errorf("cannot pull %s: %w", tag, err)
		}
	}
	return nil
}

// cacheTags returns the caches of the first readable trust level that has any. The image is last, because its
// layers change with most commits.
func (r Request) cacheTags(ctx context.Context) ([]string, error) {
	for _, level := range buildjob.ReadableCaches(r.Trust) {
		image := buildjob.CacheTag(level, r.Arch, "")
		listed, err := r.Tags(ctx, image[:len(image)-1])
		if err != nil {
			return nil, err
		}
		if slices.Contains(listed, image) {
			stages := slices.DeleteFunc(listed, func(tag string) bool { return !strings.HasPrefix(tag, image+"-") })
			return append(stages, image), nil
		}
	}
	return nil, nil
}

func (r Request) pull(ctx context.Context, tag string) error {
	r.Say("fetching the layer cache " + tag)
	ctx, finish := preparation.Start(ctx, "image", r.Repository+":"+tag)
	defer finish()
	return r.Engine.Pull(ctx, r.Repository+":"+tag, "", r.Auth)
}
