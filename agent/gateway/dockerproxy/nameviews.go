package dockerproxy

import (
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"slices"

	"github.com/slipway-ci/slipway/agent/internal/builds/imagenames"
	"github.com/slipway-ci/slipway/internal/runs/runimage"
)

// noTag is how engines before API 1.43 list an image without a name.
const noTag = "<none>:<none>"

// inspect is for an image's details, its history or its attestations.
func (q imageRequest) inspect(ctx context.Context) error {
	ref, action := q.ref, q.action
	resolved, err := q.resolve(ctx, q.x, ref)
	refusal, ok := asEngineError(err)
	if ok && refusal.status == http.StatusConflict { // a script may ask in order to build the image again
		return &engineError{http.StatusNotFound, "No such image: " + ref + ": " + refusal.message}
	}
	if err != nil {
		return err
	}
	q.redirect("/images/" + resolved + "/" + action)
	r, err := q.record()
	if err != nil || action != "json" {
		return err
	}
	q.x.rewrite = func(_ context.Context, body []byte) ([]byte, error) {
		image, err := parseImage(body)
		if err != nil {
			return nil, err
		}
		return append(image.withNames(r, slices.Sorted(maps.Keys(r.Names))), '\n'), nil
	}
	return nil
}

// shownImage is an image in a list or an inspection.
type shownImage struct {
	fields                object
	ID                    string
	RepoTags, RepoDigests []string
}

func parseImage(text []byte) (image shownImage, err error) {
	image.fields, _, err = parseObject(text)
	if err != nil {
		return image, err
	}
	return image, json.Unmarshal(text, &image)
}

// tagsIn returns the image's tags as the step sees them. Of the names that the step has bound, it adds only the given ones.
func (i shownImage) tagsIn(r *imagenames.Record, names []string) []string {
	tags := slices.DeleteFunc(slices.Clone(i.RepoTags), func(tag string) bool {
		b, bound := r.Names[runimage.Name(tag)]
		return imagenames.Internal(tag) || runimage.IsCanonical(tag) || (bound && b.ID != i.ID)
	})
	for _, name := range names {
		if r.Names[name].ID == i.ID && !slices.Contains(tags, name) {
			tags = append(slices.DeleteFunc(tags, func(tag string) bool { return tag == noTag }), name)
		}
	}
	return tags
}

// digestsIn puts the digests that the run has pushed or pulled first, because scripts read the first one.
func (i shownImage) digestsIn(r *imagenames.Record, names []string) []string {
	var all []string
	for _, name := range names {
		b := r.Names[name]
		if b.ID == i.ID {
			all = append(all, b.Pushed, b.Pulled)
		}
	}
	digests := []string{}
	for _, digest := range append(all, i.RepoDigests...) {
		if digest != "" && !imagenames.Internal(digest) && !slices.Contains(digests, digest) {
			digests = append(digests, digest)
		}
	}
	return digests
}

func (i shownImage) withNames(r *imagenames.Record, names []string) json.RawMessage {
	tags := i.tagsIn(r, names)
	if !slices.Equal(tags, i.RepoTags) {
		_ = i.fields.setAny("RepoTags", tags) // strings always encode
	}
	digests := i.digestsIn(r, names)
	if !slices.Equal(digests, i.RepoDigests) {
		_ = i.fields.setAny("RepoDigests", digests)
	}
	return i.fields.encode()
}

// list restores the step's names first, so that the engine's filters find them.
func (q imageRequest) list(ctx context.Context) error {
	r, err := q.record()
	if err != nil {
		return err
	}
	var all []json.RawMessage
	if len(r.Names) > 0 {
		err = q.p.engine.List(ctx, q.version, nil, &all)
	}
	if err != nil {
		return q.p.unlessAnswered(err)
	}
	known := parseImages(all)
	for name, b := range r.Names {
		inPlace := slices.ContainsFunc(known, func(i shownImage) bool { return i.ID == b.ID && slices.Contains(i.RepoTags, name) })
		if b.ID != "" && !inPlace {
			_, _ = q.resolve(ctx, q.x, name) // a list omits a missing image
		}
	}
	var listed []json.RawMessage
	err = q.p.engine.List(ctx, q.version, q.query, &listed)
	if err != nil {
		return q.p.unlessAnswered(err)
	}
	return q.answer(stepList(r, parseImages(listed), known))
}

func parseImages(texts []json.RawMessage) (parsed []shownImage) {
	for _, text := range texts {
		image, err := parseImage(text)
		if err == nil {
			parsed = append(parsed, image)
		}
	}
	return parsed
}

// stepList moves each listed name to the step's image, which it takes from all if the engine's filters have omitted it.
func stepList(r *imagenames.Record, listed, all []shownImage) []json.RawMessage {
	var names []string
	for _, image := range listed {
		names = append(names, image.RepoTags...)
	}
	for _, image := range all {
		isListed := slices.ContainsFunc(listed, func(other shownImage) bool { return other.ID == image.ID })
		hasName := slices.ContainsFunc(names, func(name string) bool { return r.Names[name].ID == image.ID })
		if hasName && !isListed {
			image.RepoTags = nil
			listed = append(listed, image)
		}
	}
	shown := []json.RawMessage{}
	needed := r.Needed()
	for _, image := range listed {
		tags := image.tagsIn(r, names)
		lostAll := len(tags) == 0 && len(image.RepoTags) > 0
		unnamed := len(tags) == 0 || tags[0] == noTag
		if lostAll || (unnamed && slices.Contains(needed, image.ID)) {
			continue
		}
		shown = append(shown, image.withNames(r, names))
	}
	return shown
}
