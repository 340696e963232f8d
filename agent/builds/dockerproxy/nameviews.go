package dockerproxy

import (
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/filters"

	"github.com/slipway-ci/slipway/agent/builds/composeimages"
	"github.com/slipway-ci/slipway/agent/builds/imagenames"
	"github.com/slipway-ci/slipway/shared/runs/runimage"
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
		name := runimage.Name(ref)
		_, bound := r.Names[name]
		if !bound && slices.Contains(image.RepoTags, name) && composeimages.IsStale(r.Step, name, image.Config.Labels) {
			return nil, missing(name, imagenames.Binding{})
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
	Config                struct{ Labels map[string]string } // of an inspection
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

// list matches the step's names against the filter reference itself, because the engine may lack them just now.
func (q imageRequest) list(ctx context.Context) error {
	r, err := q.record()
	if err != nil {
		return err
	}
	asked, _ := filters.FromJSON(q.query.Get("filters")) // the engine refuses invalid ones
	for _, ref := range append(asked.Get("before"), asked.Get("since")...) {
		_, _ = q.resolve(ctx, q.x, ref) // the engine reports a missing image
	}
	listed, err := q.listImages(ctx, q.query)
	if err != nil {
		return err
	}
	patterns := asked.Get("reference")
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(r.Names)), func(name string) bool { return !matchesAny(patterns, name) })
	isUnlisted := func(name string) bool { return r.Names[name].ID != "" && !hasImage(listed, r.Names[name].ID) }
	if len(patterns) == 0 || !slices.ContainsFunc(names, isUnlisted) {
		return q.answer(stepList(r, listed, names))
	}
	for _, pattern := range patterns {
		asked.Del("reference", pattern)
	}
	text, _ := filters.ToJSON(asked) // strings always encode
	q.query.Set("filters", text)
	others, err := q.listImages(ctx, q.query)
	if err != nil {
		return err
	}
	for _, image := range others {
		hasName := slices.ContainsFunc(names, func(name string) bool { return r.Names[name].ID == image.ID })
		if hasName && !hasImage(listed, image.ID) {
			listed = append(listed, image.filtered(patterns))
		}
	}
	return q.answer(stepList(r, listed, names))
}

// filtered returns the image as a list with the filter reference has it, before the step's names are added.
// The CLI prints a row for each repository that has a digest, even without a tag.
func (i shownImage) filtered(patterns []string) shownImage {
	i.RepoTags = nil
	i.RepoDigests = slices.DeleteFunc(slices.Clone(i.RepoDigests), func(digest string) bool {
		repository, _, _ := strings.Cut(digest, "@")
		return !matchesSpelling(patterns, digest, repository)
	})
	_ = i.fields.setAny("RepoDigests", i.RepoDigests) // strings always encode
	return i
}

func (q imageRequest) listImages(ctx context.Context, query url.Values) ([]shownImage, error) {
	var texts []json.RawMessage
	err := q.p.engine.List(ctx, q.version, query, &texts)
	return parseImages(texts), q.p.unlessAnswered(err)
}

func hasImage(images []shownImage, id string) bool {
	return slices.ContainsFunc(images, func(image shownImage) bool { return image.ID == id })
}

// matchesAny applies the filter reference as Docker 29 does. Without patterns, every name matches.
func matchesAny(patterns []string, name string) bool {
	full := runimage.FullName(name)
	return matchesSpelling(patterns, name, runimage.Repository(name), full, runimage.Repository(full))
}

func matchesSpelling(patterns []string, spellings ...string) bool {
	for _, pattern := range patterns {
		for _, spelling := range spellings {
			matches, _ := path.Match(pattern, spelling) // the engine refuses an invalid pattern
			if matches {
				return true
			}
		}
	}
	return len(patterns) == 0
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

// stepList shows the given names of the step on their images, and on no others.
func stepList(r *imagenames.Record, listed []shownImage, names []string) []json.RawMessage {
	shown := []json.RawMessage{}
	for _, image := range listed {
		tags := image.tagsIn(r, names)
		lostAll := len(tags) == 0 && len(image.RepoTags) > 0
		unnamed := len(tags) == 0 || tags[0] == noTag
		if lostAll || (unnamed && holds(r, image.ID)) {
			continue
		}
		shown = append(shown, image.withNames(r, names))
	}
	return shown
}
