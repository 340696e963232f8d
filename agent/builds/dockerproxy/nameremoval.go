package dockerproxy

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"

	"github.com/slipway-ci/slipway/agent/builds/engineapi"
	"github.com/slipway-ci/slipway/agent/builds/imagenames"
	"github.com/slipway-ci/slipway/shared/runs/runimage"
)

// protection decides which images of the engine a step may not delete.
type protection struct {
	own     *imagenames.Record
	records []*imagenames.Record // the engine's others
}

func (t *nameTable) protection(own *imagenames.Record) protection {
	others := slices.DeleteFunc(t.dir.All(), func(r *imagenames.Record) bool { return r.Engine != own.Engine || r.ID == own.ID })
	return protection{own, others}
}

// covers reports whether other attempts, later steps, transfers or releases need an image.
func (p protection) covers(image engineapi.Image) bool {
	isNeeded := func(r *imagenames.Record) bool {
		// A running attempt holds an image before its record says so.
		return slices.Contains(r.Needed(), image.ID) || (isOpen(r) && slices.ContainsFunc(image.RepoTags, r.IsHold))
	}
	isKept := func(tag string) bool {
		repository := runimage.Repository(tag)
		return imagenames.Internal(tag) && repository != imagenames.HoldRepository && repository != imagenames.CacheRepository
	}
	return p.own.Inherits(image.ID) || slices.ContainsFunc(p.records, isNeeded) || slices.ContainsFunc(image.RepoTags, isKept)
}

// unbind removes names from the step's view. Only those that its run has set are passed on as removed.
func (t *nameTable) unbind(names ...string) ([]engineapi.Removal, error) {
	removals := []engineapi.Removal{}
	for _, name := range names {
		removals = append(removals, engineapi.Removal{Untagged: name})
	}
	return removals, t.update(func(r *imagenames.Record) {
		for _, name := range recorded(r, names) {
			b, known := r.Names[name]
			r.Names[name] = imagenames.Binding{}
			if known {
				r.Names[name] = b.Removed()
			}
		}
	})
}

// forget records the names that the engine has removed for the step, and omits Slipway's own from the response.
func (t *nameTable) forget(removals []engineapi.Removal) ([]engineapi.Removal, error) {
	removals = slices.DeleteFunc(removals, func(e engineapi.Removal) bool { return imagenames.Internal(e.Untagged) })
	return removals, t.update(func(r *imagenames.Record) {
		for name, b := range r.Names {
			isRemoved := func(e engineapi.Removal) bool { return runimage.Name(e.Untagged) == name || e.Deleted == b.ID }
			if b.ID != "" && slices.ContainsFunc(removals, isRemoved) {
				r.Names[name] = b.Removed()
			}
		}
	})
}

// remove deletes the step's names, but no image that others need.
func (q imageRequest) remove(ctx context.Context) error {
	q.holding.Lock()
	defer q.holding.Unlock()
	r, err := q.record()
	if err != nil {
		return err
	}
	image, err := q.p.inspect(ctx, q.ref)
	if err != nil {
		return err
	}
	name := runimage.Name(q.ref)
	b, bound := r.Names[name]
	var removals []engineapi.Removal
	switch {
	case bound && b.ID == "" && b.Lost == "":
		err = missing(name, b)
	case q.p.cfg.Try:
		removals, err = q.removeFromView(r, name, image)
	case q.query.Has("platforms"):
		removals, err = q.removePlatforms(ctx, r)
	case bound || slices.Contains(image.RepoTags, name):
		removals, err = q.removeName(ctx, r, name)
	case image.ID == "":
		return nil // the engine explains that
	default:
		removals, err = q.removeImage(ctx, r, image)
	}
	if err != nil {
		return err
	}
	return q.answer(append([]engineapi.Removal{}, removals...))
}

func (q imageRequest) answer(body any) error {
	q.w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(q.w).Encode(body) // the client may have disconnected
	return errAnswered
}

// removeFromView is a try's removal. Any image may be the developer's, even one that the run has built from the
// layer cache, so only the step's names change. The UndoLog removes those that the step has added to the engine.
func (q imageRequest) removeFromView(r *imagenames.Record, name string, image engineapi.Image) ([]engineapi.Removal, error) {
	_, bound := r.Names[name]
	switch {
	case q.query.Has("platforms"):
		return nil, &engineError{http.StatusForbidden, fmt.Sprintf("slipway: a try cannot remove a platform of %s from the host's Docker engine", q.ref)}
	case bound || slices.Contains(image.RepoTags, name):
		return q.unbind(name)
	case image.ID == "":
		return nil, missing(q.ref, imagenames.Binding{})
	default:
		shown := shownImage{ID: image.ID, RepoTags: image.RepoTags}
		return q.unbind(tagNames(shown.tagsIn(r, r.NamesOf(image.ID))...)...)
	}
}

// removeName relies on the holds of others, which keep their images.
func (q imageRequest) removeName(ctx context.Context, r *imagenames.Record, name string) ([]engineapi.Removal, error) {
	b, bound := r.Names[name]
	var current string
	var err error
	if q.try(ctx, q.x, exclusive(name)) {
		current, err = q.p.imageID(ctx, name)
	}
	if err != nil {
		return nil, err
	}
	mayDelete := q.try(ctx, q.x, &claim{deletes: []string{layerCache}})
	isLast := b.ID != "" && !r.Inherits(b.ID) && len(r.NamesOf(b.ID)) == 1
	inPlace := current != "" && (!bound || current == b.ID)
	switch {
	case isLast && mayDelete:
		err = q.p.engine.Untag(ctx, r.HoldName(b.ID))
	case inPlace && !mayDelete:
		err = q.hold(ctx, current)
	}
	if err != nil {
		return nil, err
	}
	if !inPlace {
		return q.unbind(name)
	}
	removals, err := q.p.engine.Remove(ctx, name, q.query)
	if err != nil && b.ID != "" {
		_ = q.hold(ctx, b.ID) // the name stays, and its next use reports an image that is gone
	}
	if err != nil {
		return nil, err
	}
	return q.forget(removals)
}

// removeImage is for an ID or a digest.
func (q imageRequest) removeImage(ctx context.Context, r *imagenames.Record, image engineapi.Image) ([]engineapi.Removal, error) {
	if !q.try(ctx, q.x, &claim{deletes: []string{anyImage}}) || q.protection(r).covers(image) {
		return q.unbind(r.NamesOf(image.ID)...)
	}
	// The engine refuses to delete an ID with several names.
	internal := slices.DeleteFunc(slices.Clone(image.RepoTags), func(tag string) bool { return !imagenames.Internal(tag) })
	if len(internal) == len(image.RepoTags) && len(internal) > 0 { // the last name would take the image with it
		internal = internal[1:]
	}
	for _, tag := range internal {
		err := q.p.engine.Untag(ctx, tag)
		if err != nil {
			return nil, err
		}
	}
	removals, err := q.p.engine.Remove(ctx, q.ref, q.query)
	if err == nil {
		removals, err = q.forget(removals)
	}
	after, _ := q.record() // without it, the names' next use reports an image that is gone
	if after != nil && holds(after, image.ID) {
		_ = q.hold(ctx, image.ID)
	}
	return removals, err
}

// removePlatforms deletes content, which no name protects.
func (q imageRequest) removePlatforms(ctx context.Context, r *imagenames.Record) ([]engineapi.Removal, error) {
	ref, err := q.resolve(ctx, q.x, q.ref)
	if err != nil {
		return nil, err
	}
	image, err := q.p.inspect(ctx, ref)
	if err != nil {
		return nil, err
	}
	if q.protection(r).covers(image) {
		return nil, &engineError{http.StatusConflict, fmt.Sprintf("slipway: cannot remove a platform of %s, because other steps need the image", q.ref)}
	}
	removals, err := q.p.engine.Remove(ctx, ref, q.query)
	if err == nil {
		image, err = q.p.inspect(ctx, image.ID)
	}
	if err != nil {
		return nil, err
	}
	return removals, q.update(func(r *imagenames.Record) { r.Contents[image.ID] = imagenames.ContentOf(image) })
}
