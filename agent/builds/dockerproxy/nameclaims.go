package dockerproxy

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"

	"github.com/slipway-ci/slipway/agent/builds/engineapi"
	"github.com/slipway-ci/slipway/agent/builds/imagenames"
	"github.com/slipway-ci/slipway/shared/runs/runimage"
)

// setting returns the claim of a request whose image has only these names until it is bound.
func setting(names []string) *claim { return &claim{writes: names, exposes: slices.Clone(names)} }

// exclusive returns a claim that conflicts with every other use of a name.
func exclusive(name string) *claim {
	return &claim{reads: map[string]string{name: anyImage}, writes: []string{name}}
}

func (t *nameTable) own(c *claim) *claim {
	labels := t.p.cfg.Labels
	c.owner = t.id
	c.label = fmt.Sprintf("step %s of run %s", labels[labelPrefix+"step"], labels[labelPrefix+"run"])
	c.exposes = append(c.exposes, anyImage)
	return c
}

// await holds a claim until the exchange ends, and gives the names that it reads the step's images.
func (t *nameTable) await(ctx context.Context, x *exchange, c *claim) error {
	if t == nil {
		return nil
	}
	err := t.claims.await(ctx, t.own(c), func(name, holder string) {
		if name == anyImage || name == layerCache {
			t.note("waiting for %s, which is changing the images of this host's Docker engine", holder)
		} else {
			t.note("waiting for %s, which uses the image name %s on this host's Docker engine", holder, name)
		}
	})
	if err != nil {
		return &engineError{http.StatusConflict, "slipway: " + err.Error()}
	}
	x.onEnd(func() { t.release(ctx, c) })
	for _, name := range slices.Sorted(maps.Keys(c.reads)) {
		if c.reads[name] != anyImage {
			err = t.restore(ctx, name, c.reads[name])
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// try is await for a request that has another way if a name is in use. It restores nothing.
func (t *nameTable) try(ctx context.Context, x *exchange, c *claim) bool {
	granted := t.claims.try(t.own(c))
	if granted {
		x.onEnd(func() { t.release(ctx, c) })
	}
	return granted
}

// release ends a claim, and moves back the pulled names that are no longer read. Other runs would not pull them again.
func (t *nameTable) release(ctx context.Context, c *claim) {
	t.claims.release(c)
	due, moving := t.claims.takeDisplaced()
	if moving == nil {
		return
	}
	defer t.claims.release(moving)
	ctx, cancel := afterRequest(ctx)
	defer cancel()
	for name, move := range due {
		current, _ := t.p.imageID(ctx, name) // after a failure, the name keeps an image that was once its own
		if current == move.to {
			_ = t.setName(ctx, name, move.from)
		}
	}
}

// restore gives a claimed name the step's image, or removes it if id is empty.
func (t *nameTable) restore(ctx context.Context, name, id string) error {
	t.claims.restoring.Lock()
	defer t.claims.restoring.Unlock()
	current, err := t.p.imageID(ctx, name)
	if err != nil || current == id {
		return err
	}
	r, err := t.record()
	if err != nil {
		return err
	}
	if id == "" {
		return t.hideName(ctx, name, current)
	}
	err = t.setName(ctx, name, id)
	if engineapi.IsNotFound(err) {
		return &engineError{http.StatusConflict, fmt.Sprintf("slipway: this run's image %s (%.19s) has been deleted from the Docker engine; build or pull it again", name, id)}
	}
	if err == nil && !t.mayMove(r.Names[name], current) {
		t.claims.displace(name, displacement{current, id})
	}
	return err
}

// setName changes a name in the engine on the proxy's own behalf.
func (t *nameTable) setName(ctx context.Context, name, id string) error {
	return t.p.tracked(ctx, imageCall{op: opTag, targets: []string{name}}, func() error { return t.p.engine.Tag(ctx, id, name) })
}

// hideName removes a name from the engine, and keeps its image, which another step may be using.
func (t *nameTable) hideName(ctx context.Context, name, id string) error {
	err := t.hold(ctx, id)
	if err != nil {
		return err
	}
	return t.p.tracked(ctx, imageCall{op: opRemove, ref: name}, func() error {
		_, err := t.p.engine.Remove(ctx, name, url.Values{"force": {"1"}})
		if engineapi.IsNotFound(err) {
			return nil
		}
		return err
	})
}

// tracked makes a change as if it were the step's request.
func (p *Proxy) tracked(ctx context.Context, call imageCall, change func() error) error {
	x := exchange{progress: &progress{}}
	defer x.end()
	err := p.track(ctx, &x, call)
	if err == nil {
		err = change()
	}
	x.progress.failed = err != nil
	return err
}

// verify returns an error if a program outside the claims has moved a name that a request has read.
func (t *nameTable) verify(ctx context.Context, reads map[string]string) error {
	for _, name := range slices.Sorted(maps.Keys(reads)) {
		if reads[name] == "" {
			continue
		}
		current, err := t.p.imageID(ctx, name)
		if err != nil {
			return err
		}
		if current == reads[name] || current == "" || t.claims.isWriting(t.id, name) {
			continue
		}
		r, err := t.record()
		if err != nil {
			return err
		}
		if r.Names[name].ID == reads[name] {
			return fmt.Errorf("slipway: the image name %s has got another image during this command, which may have used the wrong one; "+
				"if another user of the host's Docker engine has moved it, retry the step or use docker: private", name)
		}
	}
	return nil
}

// resolve returns a reference that means the step's image until the exchange ends: the given one if possible, and otherwise an ID.
func (t *nameTable) resolve(ctx context.Context, x *exchange, ref string) (string, error) {
	r, err := t.record()
	if err != nil {
		return "", err
	}
	name := runimage.Name(ref)
	b, bound := r.Names[name]
	switch {
	case !bound:
		return ref, nil
	case b.ID == "":
		return "", missing(name, b)
	}
	claimed := t.try(ctx, x, &claim{reads: map[string]string{name: b.ID}})
	if claimed {
		current, err := t.p.imageID(ctx, name)
		if err != nil || current == b.ID {
			return ref, err
		}
		claimed = t.mayMove(b, current)
	}
	if b.Pulled != "" {
		err = t.forgetIfDeleted(ctx, name, b)
	}
	if err != nil || !claimed {
		return b.ID, err
	}
	return ref, t.restore(ctx, name, b.ID)
}

// forgetIfDeleted returns the error after which a client pulls a name again, which then gets the same digest.
func (t *nameTable) forgetIfDeleted(ctx context.Context, name string, b imagenames.Binding) error {
	id, err := t.p.imageID(ctx, b.ID)
	if err != nil || id != "" {
		return err
	}
	err = t.update(func(r *imagenames.Record) { r.Names[name] = r.Names[name].Removed() })
	if err != nil {
		return err
	}
	return missing(name, b)
}

// mayMove reports whether a name may keep its binding's image. On the host's engine, a pulled tag must not
// move backwards, because other runs would not pull it again.
func (t *nameTable) mayMove(b imagenames.Binding, current string) bool {
	return b.Built() || current == "" || t.p.cfg.Private != nil
}

// pulledPlatform returns the only platform that the run has of a name, if the engine would run another run's instead.
func (t *nameTable) pulledPlatform(ctx context.Context, ref string) (string, error) {
	r, err := t.record()
	if err != nil {
		return "", err
	}
	id := r.Names[runimage.Name(ref)].ID
	platforms := r.Contents[id].PlatformList()
	if len(platforms) != 1 || engineapi.IsNative(platforms[0]) {
		return "", nil
	}
	image, err := t.p.inspect(ctx, id)
	return r.Contents[id].Selection(image), err
}

// patchImage gives a new container the step's image.
func (p *Proxy) patchImage(ctx context.Context, o *object) error {
	if p.names == nil {
		return nil
	}
	image, err := o.text("Image")
	if err != nil {
		return err
	}
	x := exchangeOf(ctx)
	resolved, err := p.names.resolve(ctx, x, image)
	if err == nil {
		x.platform, err = p.names.pulledPlatform(ctx, image)
	}
	if err != nil || resolved == image {
		return asRefusal(err)
	}
	return o.setAny("Image", resolved)
}

// patchImageMount gives a mount of the type image the step's image.
func (p *Proxy) patchImageMount(ctx context.Context, m *object, source string) error {
	p.images.note(source, "")
	if p.names == nil {
		return nil
	}
	resolved, err := p.names.resolve(ctx, exchangeOf(ctx), source)
	if err != nil || resolved == source {
		return asRefusal(err)
	}
	return m.setAny("Source", resolved)
}
