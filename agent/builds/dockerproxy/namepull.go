package dockerproxy

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"

	"github.com/slipway-ci/slipway/agent/builds/engineapi"
	"github.com/slipway-ci/slipway/shared/runs/runimage"
)

// pull gets a name by digest if the run has pinned it, or if another attempt is using it.
func (q imageRequest) pull(ctx context.Context) error {
	names := tagNames(q.targets...)
	if len(names) == 0 { // a digest
		return q.await(ctx, q.x, setting(nil))
	}
	name := names[0]
	if !hasTag(q.targets[0]) {
		q.x.finish = func(ctx context.Context) error { return q.bindAllTags(ctx, runimage.Repository(name)) }
		return q.await(ctx, q.x, &claim{deletes: []string{anyImage}}) // it can set any tag
	}
	r, err := q.record()
	if err != nil {
		return err
	}
	pinned := r.Names[name].Pinned()
	if pinned != "" {
		q.note("%s means %s in this run, so the pull gets that digest", name, pinned)
		return q.pullDigest(ctx, name, runimage.Digest(pinned))
	}
	q.x.finish = func(ctx context.Context) error { return q.bindPulled(ctx, name, q.pulledDigest(), name) }
	if q.query.Get("platform") != "" { // the classic store has one platform for each digest
		return q.await(ctx, q.x, exclusive(name))
	}
	if q.try(ctx, q.x, setting(names)) {
		return nil
	}
	digest, err := q.p.engine.RemoteDigest(ctx, name, q.r.Header.Get(engineapi.AuthHeader))
	if err != nil || r.Passive {
		return q.await(ctx, q.x, setting(names))
	}
	return q.pullDigest(ctx, name, digest)
}

// pulledDigest returns the digest of a pull of one image, or "".
func (q imageRequest) pulledDigest() string {
	for _, digest := range q.x.progress.digests {
		return digest
	}
	return ""
}

// pullDigest sets the name in the engine only if no other attempt relies on it. A later use restores it.
func (q imageRequest) pullDigest(ctx context.Context, name, digest string) error {
	q.query.Set("fromImage", runimage.FullName(runimage.Repository(name)))
	q.query.Set("tag", digest)
	q.redirect("/images/create")
	q.x.finish = func(ctx context.Context) error {
		err := q.bindPulled(ctx, name, digest, "")
		if err != nil || q.x.progress.failed {
			return err
		}
		_, err = q.resolve(ctx, q.x, name)
		return err
	}
	pinned := runimage.Repository(name) + "@" + digest
	c := &claim{writes: []string{pinned}}
	if q.query.Get("platform") != "" {
		c = exclusive(pinned)
	}
	err := q.await(ctx, q.x, c)
	if err != nil {
		return err
	}
	return q.p.engine.FreeDigest(ctx, pinned, q.query.Get("platform"))
}

// bindPulled takes the image of tagged if that has the digest, because a digest can stand for several platforms.
func (q imageRequest) bindPulled(ctx context.Context, name, digest, tagged string) error {
	if q.x.progress.failed {
		return nil
	}
	if digest == "" {
		return q.lose([]string{name}, errors.New("the Docker engine has reported no digest"))
	}
	from := origin{pulled: runimage.Repository(name) + "@" + digest, platform: q.query.Get("platform")}
	if tagged == "" {
		return q.bindFirst(ctx, []string{name}, from, from.pulled, digest)
	}
	image, _ := q.p.inspect(ctx, tagged) // bindFirst reports an engine that fails
	if image.ID != "" && (from.platform != "" || image.HasDigest(from.pulled)) {
		return q.bindFirst(ctx, []string{name}, from, image.ID)
	}
	// Either the tag has moved again, or the classic store has left the digest with another platform.
	err := q.p.engine.Pull(ctx, from.pulled, from.platform, q.r.Header.Get(engineapi.AuthHeader))
	if err != nil {
		return q.lose([]string{name}, err)
	}
	return q.bindPulled(ctx, name, digest, "")
}

func (q imageRequest) bindAllTags(ctx context.Context, repository string) (err error) {
	for _, tag := range slices.Sorted(maps.Keys(q.x.progress.digests)) {
		for _, name := range tagNames(repository + ":" + tag) {
			err = errors.Join(err, q.bindPulled(ctx, name, q.x.progress.digests[tag], name))
		}
	}
	return err
}

// tag changes only the step's own names while another attempt uses the target. A later use restores it.
func (q imageRequest) tag(ctx context.Context) error {
	source, err := q.resolve(ctx, q.x, q.ref)
	if err != nil {
		return err
	}
	image, err := q.p.inspect(ctx, source)
	names := tagNames(q.targets...)
	if err != nil || image.ID == "" || len(names) == 0 {
		return err // the engine explains an invalid request
	}
	r, err := q.record()
	if err != nil {
		return err
	}
	q.redirect("/images/" + image.ID + "/tag")
	if len(recorded(r, names)) == 0 {
		return q.await(ctx, q.x, &claim{writes: names})
	}
	err = q.bind(ctx, names, origin{}, image)
	if err != nil || q.try(ctx, q.x, exclusive(names[0])) {
		return err
	}
	q.w.WriteHeader(http.StatusCreated)
	return errAnswered
}
