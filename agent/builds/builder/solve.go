package builder

import (
	"context"
	"io"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/build"

	"github.com/slipway-ci/slipway/agent/builds/dockerclient"
	"github.com/slipway-ci/slipway/shared/ci"
)

// build builds the image under a name.
func (b *builder) build(ctx context.Context, name string) (*progress, error) {
	var p *progress
	solve := func() (err error) {
		p, err = b.solve(ctx, definitionName, b.job.Build.Target, b.out, name)
		return err
	}
	// The cluster's registry is briefly unavailable while the agent restarts.
	restarting := func(err error) bool {
		_, _, inCluster := ci.ClusterImage(metadataOf(p.failed(b.canonical(err.Error()))))
		return inCluster && temporary(err)
	}
	err := b.retry(ctx, solve, restarting)
	readByTag := slices.ContainsFunc(p.imagesRead(), func(name string) bool { return !strings.Contains(name, "@") })
	if readByTag && b.job.PrivateEngine && !b.pull {
		// A base's ONBUILD trigger can name an image, for which BuildKit prefers a tag that another run has left.
		b.say("the build read an image that the Dockerfile does not name; building again with the image from its registry")
		b.pull = true
		err = b.retry(ctx, solve, restarting)
	}
	pointerErr := b.source.pointers.err()
	if pointerErr != nil {
		return nil, pointerErr
	}
	if err != nil {
		return nil, b.explain(err, p)
	}
	for _, note := range b.notes() {
		b.say("warning: %s", note)
	}
	return p, nil
}

// notes returns what the build has lacked of its inputs.
func (b *builder) notes() []string {
	notes := b.session.missingSecrets()
	pointers := b.source.pointers.finding()
	if pointers != "" {
		notes = append(notes, pointers)
	}
	return notes
}

// solve runs one build, up to a stage or the end.
func (b *builder) solve(ctx context.Context, file, target string, out io.Writer, name string) (*progress, error) {
	options := build.ImageBuildOptions{
		Version: build.BuilderBuildKit, SessionID: b.session.id, RemoteContext: "client-session", Remove: true,
		Dockerfile: file, Target: target, Tags: []string{name}, CacheFrom: b.cacheFrom, PullParent: b.pull,
		Platform: b.job.Build.Platform, BuildArgs: map[string]*string{}, Labels: map[string]string{generationLabel: b.generation.label(b.path)},
		// A stage cache must hold the layers that the image was built from.
		NoCache: b.reset && file == definitionName,
	}
	for arg, value := range b.source.args {
		options.BuildArgs[arg] = &value
	}
	if b.generation > 0 {
		options.ExtraHosts = []string{b.generation.extraHost()}
	}
	p := newProgress(out, b.canonical)
	res, err := b.engine.api.ImageBuild(ctx, nil, options)
	if err == nil {
		err = dockerclient.ReadProgress(res.Body, p.message)
	}
	return p, engineError(err)
}
