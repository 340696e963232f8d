package dockerproxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/versions"

	"github.com/slipway-ci/slipway/agent/builds/engineapi"
	"github.com/slipway-ci/slipway/agent/builds/imagenames"
	"github.com/slipway-ci/slipway/shared/runs/runimage"
)

// platformAPI is the first version in which both a push and a save take a platform.
const platformAPI = "1.48"

// expand returns the names that a push or a save reads, with the images of those that the run has set.
// A repository without a tag stands for the run's tags in it, if there are any.
func (t *nameTable) expand(ctx context.Context, refs []string) (names []string, reads map[string]string, _ error) {
	r, err := t.record()
	if err != nil {
		return nil, nil, err
	}
	reads = map[string]string{}
	for _, ref := range refs {
		matching := matchingNames(r, ref)
		if len(matching) == 0 {
			names = append(names, ref)
			id, _ := t.p.imageID(ctx, ref) // the engine explains an invalid reference
			err = errors.Join(err, checkComplete(r, ref, id))
		}
		for _, name := range matching {
			if r.Names[name].ID == "" {
				return nil, nil, missing(name, r.Names[name])
			}
			names = append(names, name)
			reads[name] = r.Names[name].ID
			err = errors.Join(err, checkComplete(r, name, reads[name]))
		}
	}
	return names, reads, err
}

// checkComplete refuses to pass on a part of an image.
func checkComplete(r *imagenames.Record, ref, id string) error {
	lacks := r.Contents[id].Missing
	if lacks == "" {
		return nil
	}
	return &engineError{http.StatusConflict, fmt.Sprintf("slipway: cannot push or save %s, because this step's Docker engine lacks %s of the image "+
		"that an earlier step has left; run this step on a host with the containerd image store, or push the image in that step", ref, lacks)}
}

// matchingNames omits a repository's removed tags, unless it has no others.
func matchingNames(r *imagenames.Record, ref string) (matching []string) {
	wanted := runimage.Name(ref)
	var removed []string
	for _, name := range slices.Sorted(maps.Keys(r.Names)) {
		b := r.Names[name]
		switch {
		case hasTag(ref) && name != wanted, runimage.Repository(name) != runimage.Repository(wanted):
		case b.ID == "" && b.Lost == "":
			removed = append(removed, name)
		default:
			matching = append(matching, name)
		}
	}
	if len(matching) == 0 {
		return removed
	}
	return matching
}

// selectPlatform limits a push or a save to the run's only platform of its images, if other runs have pulled further ones.
// It returns the prefix for the request's path.
func (q imageRequest) selectPlatform(ctx context.Context, query url.Values, refs ...string) (version string, _ error) {
	if query.Has("platform") {
		return q.version, nil
	}
	platform, err := q.sharedSelection(ctx, refs)
	if err != nil || platform == "" {
		return q.version, err
	}
	query.Set("platform", engineapi.PlatformParameter(platform))
	if q.version != "" && versions.LessThan(strings.TrimPrefix(q.version, "/v"), platformAPI) {
		return "/v" + platformAPI, nil
	}
	return q.version, nil
}

// sharedSelection returns the platform to which one of several images must be limited, or "". The engine applies it to all of them.
func (q imageRequest) sharedSelection(ctx context.Context, refs []string) (platform string, _ error) {
	r, err := q.record()
	if err != nil {
		return "", err
	}
	var contents []imagenames.Content
	for _, ref := range refs {
		image, err := q.p.inspect(ctx, ref)
		if err != nil || image.ID == "" { // the engine reports a missing image
			return "", err
		}
		platform = cmp.Or(platform, r.Contents[image.ID].Selection(image))
		contents = append(contents, cmp.Or(r.Contents[image.ID], imagenames.ContentOf(image)))
	}
	losesParts := func(c imagenames.Content) bool { return c.Platforms != platform || c.Attested }
	if platform != "" && len(refs) > 1 && slices.ContainsFunc(contents, losesParts) {
		return "", &engineError{http.StatusConflict, "slipway: cannot save these images together, because another run has pulled " +
			"further platforms of one of them, and the engine can only limit all of them to " + platform + "; save each one separately"}
	}
	return platform, nil
}

func (q imageRequest) save(ctx context.Context) error {
	refs := q.query["names"]
	if q.ref != "" {
		refs = []string{q.ref}
	}
	names, reads, err := q.expand(ctx, refs)
	if err != nil || len(reads) == 0 {
		return err
	}
	var images []string
	for _, name := range names {
		images = append(images, cmp.Or(reads[name], name))
	}
	q.version, err = q.selectPlatform(ctx, q.query, images...)
	if err != nil {
		return err
	}
	q.query["names"] = names
	q.redirect("/images/get")
	return q.await(ctx, q.x, &claim{reads: reads})
}

func (q imageRequest) push(ctx context.Context) error {
	refs := withTag(q.ref, q.query.Get("tag"))
	err := q.adopt(ctx, refs[0])
	if err != nil {
		return err
	}
	names, reads, err := q.expand(ctx, refs)
	if err != nil || len(reads) == 0 {
		return err
	}
	err = q.await(ctx, q.x, &claim{reads: reads})
	if err != nil {
		return err
	}
	repository := runimage.Repository(names[0])
	q.x.finish = func(ctx context.Context) error {
		return errors.Join(q.verify(ctx, reads), q.notePushed(repository, reads))
	}
	if !hasTag(refs[0]) {
		return q.pushEach(ctx, names, reads)
	}
	q.version, err = q.selectPlatform(ctx, q.query, reads[names[0]])
	q.redirect("/images/" + q.ref + "/push")
	return err
}

// adopt binds a name that the run pushes without having set it.
func (q imageRequest) adopt(ctx context.Context, ref string) error {
	r, err := q.record()
	if err != nil {
		return err
	}
	names := recorded(r, tagNames(ref))
	_, bound := r.Names[runimage.Name(ref)]
	if bound || !hasTag(ref) || len(names) == 0 {
		return nil
	}
	image, err := q.p.inspect(ctx, ref)
	if err != nil || image.ID == "" {
		return err
	}
	return q.bind(ctx, names, origin{}, image)
}

// notePushed records the digests of names, which only this engine would know otherwise.
func (q imageRequest) notePushed(repository string, ids map[string]string) error {
	return q.update(func(r *imagenames.Record) {
		for tag, digest := range q.x.progress.digests {
			name := repository + ":" + tag
			b := r.Names[name]
			if ids[name] != "" && b.ID == ids[name] {
				b.Pushed = repository + "@" + digest
				b.PushedBefore = ""
				b.Own = true
				r.Names[name] = b
			}
		}
	})
}

// pushEach replaces a push of all tags, which would include those that other runs have left in the engine.
func (q imageRequest) pushEach(ctx context.Context, names []string, ids map[string]string) error {
	q.w.Header().Set("Content-Type", "application/json")
	var err error
	for _, name := range names {
		err = q.pushOne(ctx, name, ids[name])
		if err != nil || q.x.progress.failed {
			break
		}
	}
	err = errors.Join(err, q.x.finish(ctx))
	if err != nil {
		_, _ = q.w.Write(errorMessage(err)) // the client may have disconnected
	}
	return errAnswered
}

func (q imageRequest) pushOne(ctx context.Context, name, id string) error {
	repository := runimage.Repository(name)
	query := maps.Clone(q.query)
	query.Set("tag", name[len(repository)+1:])
	version, err := q.selectPlatform(ctx, query, id)
	if err != nil {
		return err
	}
	target := url.URL{Scheme: "http", Host: "docker", Path: version + "/images/" + repository + "/push", RawQuery: query.Encode()}
	// Engines read a login from the body of a request without X-Registry-Auth.
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, target.String(), strings.NewReader("{}"))
	if err != nil {
		return err
	}
	req.Header = q.r.Header.Clone()
	res, err := q.p.engine.RoundTrip(req)
	if err != nil {
		return err
	}
	if res.StatusCode != http.StatusOK {
		body, _ := q.p.readResponse(res) // the status says enough without it
		return engineapi.ErrorIn(res.StatusCode, body)
	}
	defer res.Body.Close()
	_, err = io.Copy(flusher{q.w}, q.x.progress.reading(res.Body))
	return err
}

// flusher sends each write to the client immediately.
type flusher struct{ w http.ResponseWriter }

// Write implements io.Writer.
func (f flusher) Write(b []byte) (int, error) {
	n, err := f.w.Write(b)
	if err != nil {
		return n, err
	}
	return n, http.NewResponseController(f.w).Flush()
}
