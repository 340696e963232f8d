package dockerproxy

import (
	"context"
	"net/http"
	"net/url"
	"slices"

	"github.com/docker/docker/api/types/filters"

	"github.com/slipway-ci/slipway/agent/builds/engineapi"
	"github.com/slipway-ci/slipway/agent/builds/imagenames"
	"github.com/slipway-ci/slipway/shared/ci"
)

// unusedImage is an image that a prune may select.
type unusedImage struct {
	engineapi.Image
	Labels           map[string]string
	Created          creationTime
	Size, SharedSize int64
}

// prune removes images one by one, because no filter of the engine spares an ID. It deletes none while another
// attempt's request is unfinished, which may be using images that have no name yet.
func (q imageRequest) prune(ctx context.Context) error {
	if q.p.cfg.Job != nil { // ServeHTTP answers it
		return nil
	}
	asked, all, err := q.pruneFilters()
	if err != nil {
		return ci.Errorf(ci.Invalid, "slipway: cannot read the request's filters: %w", err)
	}
	q.holding.Lock()
	defer q.holding.Unlock()
	mayDelete := !q.p.cfg.Try && q.try(ctx, q.x, &claim{deletes: []string{anyImage}})
	unused, err := q.unusedImages(ctx, all)
	if err != nil {
		return err
	}
	r, err := q.record()
	if err != nil {
		return err
	}
	protected := q.protection(r)
	var report struct {
		ImagesDeleted  []engineapi.Removal
		SpaceReclaimed int64
	}
	for _, image := range unused {
		names := r.NamesOf(image.ID)
		if !asked.selects(&listed{Labels: image.Labels, Created: image.Created}) || (!all && len(names) > 0) {
			continue
		}
		var removals []engineapi.Removal
		if mayDelete && !protected.covers(image.Image) {
			removals, err = q.deleteImage(ctx, image.Image)
		}
		if err != nil {
			return err
		}
		if slices.Contains(removals, engineapi.Removal{Deleted: image.ID}) {
			report.SpaceReclaimed += max(image.Size-max(image.SharedSize, 0), 0)
		}
		unbound, err := q.unbind(names...)
		if err != nil {
			return err
		}
		unbound = slices.DeleteFunc(unbound, func(e engineapi.Removal) bool { return slices.Contains(removals, e) })
		report.ImagesDeleted = slices.Concat(report.ImagesDeleted, unbound, removals)
	}
	return q.answer(report)
}

// pruneFilters also reports whether the prune covers images that have a name.
func (q imageRequest) pruneFilters() (_ *pruneRequest, all bool, _ error) {
	err := q.r.ParseForm() // as in the engine, a form in the body can have the filters
	if err != nil {
		return nil, false, err
	}
	args, err := filters.FromJSON(q.r.Form.Get("filters"))
	if err == nil {
		err = args.Validate(map[string]bool{"label": true, "label!": true, "until": true, "dangling": true})
	}
	if err != nil {
		return nil, false, err
	}
	danglingOnly, err := args.GetBoolOrDefault("dangling", true)
	if err != nil {
		return nil, false, err
	}
	until, err := parseUntil(args.Get("until"))
	return &pruneRequest{noun: "images", filters: args, until: until}, !danglingOnly, err
}

// unusedImages lists the images that no container uses: all of them, or the dangling ones.
func (q imageRequest) unusedImages(ctx context.Context, all bool) (images []unusedImage, _ error) {
	query := url.Values{}
	if !all {
		query = engineapi.Filter("dangling", "true")
	}
	query.Set("shared-size", "1")
	err := q.p.unlessAnswered(q.p.engine.List(ctx, "", query, &images))
	if err != nil {
		return nil, err
	}
	var containers []struct{ ImageID string }
	err = q.p.queryEngine(ctx, http.MethodGet, "/containers/json", url.Values{"all": {"1"}}, nil, &containers)
	return slices.DeleteFunc(images, func(image unusedImage) bool {
		return slices.Contains(containers, struct{ ImageID string }{image.ID})
	}), err
}

// deleteImage removes the listed names of an image without force, so that one which it has got since keeps it.
func (q imageRequest) deleteImage(ctx context.Context, image engineapi.Image) (removals []engineapi.Removal, _ error) {
	for _, ref := range image.References() {
		removed, err := q.p.engine.Remove(ctx, ref, nil)
		_, refused := asEngineError(err) // the image is in use again, or gone
		if err != nil && !refused {
			return nil, err
		}
		removals = append(removals, removed...)
	}
	return slices.DeleteFunc(removals, func(e engineapi.Removal) bool { return imagenames.Internal(e.Untagged) }), nil
}
