package builder

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/builds/buildjob"
)

// An image that BuildKit assembles from an imported cache has a poorer inline cache than the original,
// and thereby another digest. The builder therefore imports no image that this engine has built
// itself, and keeps the earlier image if a build has changed nothing.

// earlier is the previous image of the repository at the run's trust level.
type earlier struct {
	local  *image // the last one that this engine built, or nil
	digest string // of the last one in the registry if it is of the build's generation, or ""
}

// latestName keeps the last image on the engine.
func (b *builder) latestName() string {
	return b.repository + ":" + buildjob.LastTag(b.job.Trust, b.arch())
}

// builtHere reports whether the registry's last image is this engine's.
func (e earlier) builtHere() bool {
	return e.local != nil && e.digest != "" &&
		slices.ContainsFunc(e.local.RepoDigests, func(name string) bool { return strings.HasSuffix(name, "@"+e.digest) })
}

// preferEarlier gives name to an earlier image with the content of the built one, and returns the image that has the name.
func (b *builder) preferEarlier(ctx context.Context, p *progress, built *image, name string) (*image, error) {
	same := b.earlier.local
	if b.earlier.digest != "" && !b.earlier.builtHere() && b.fromCache(p) {
		remote, err := b.pullEarlier(ctx)
		if err == nil && remote.sameContent(built) {
			same = remote
		}
	}
	if same == nil || same.ID == built.ID || !same.sameContent(built) {
		return built, nil
	}
	switch err := b.engine.tag(ctx, same.ID, name); {
	case errors.Is(err, errEngineLost):
		return nil, err
	case err != nil:
		return built, nil //nolint:nilerr // the earlier image is gone, and the built one is as good
	}
	return same, nil
}

func (b *builder) pullEarlier(ctx context.Context) (*image, error) {
	_, err := b.engine.pull(ctx, b.repository, b.earlier.digest, b.auth(b.repository), func() {})
	if err != nil {
		return nil, err
	}
	return b.engine.inspect(ctx, b.repository+"@"+b.earlier.digest)
}

// fromCache reports whether no instruction of the image's own stage had to run.
func (b *builder) fromCache(p *progress) bool {
	d := b.source.dockerfile
	own := d.stageNamed(strings.ToLower(b.job.Build.Target))
	if b.job.Build.Target == "" && len(d.Stages) > 0 {
		own = &d.Stages[len(d.Stages)-1]
	}
	return !slices.ContainsFunc(p.vertices, func(v *vertex) bool {
		s, ok := v.step()
		return ok && s.keyword != "FROM" && !v.cached && d.stageNamed(s.stage) == own
	})
}
