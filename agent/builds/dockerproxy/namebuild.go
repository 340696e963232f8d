package dockerproxy

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/registry"

	"github.com/slipway-ci/slipway/agent/builds/engineapi"
	"github.com/slipway-ci/slipway/agent/builds/imagenames"
	"github.com/slipway-ci/slipway/shared/runs/runimage"
)

// attrCanonical makes BuildKit also name an image NAME:TAG@DIGEST, which no other build can take. The classic store ignores it.
const attrCanonical = "name-canonical"

// exporter is an output of a build.
type exporter struct {
	Type  string
	Attrs map[string]string
}

// isImage reports whether the output is an image, as opposed to files.
func (e exporter) isImage() bool { return e.Type == "moby" || e.Type == "image" }

func (e exporter) names() []string {
	if !e.isImage() {
		return nil
	}
	return strings.FieldsFunc(e.Attrs["name"], func(r rune) bool { return r == ',' })
}

// option reads an attribute as BuildKit does.
func (e exporter) option(key string, byDefault bool) bool {
	value, exists := e.Attrs[key]
	if !exists {
		return byDefault
	}
	on, _ := strconv.ParseBool(value) // BuildKit refuses an invalid value
	return on || value == ""
}

// exportersIn returns the outputs of POST /build.
func exportersIn(query url.Values) []exporter {
	var outputs []exporter
	if !isClassicBuild(query) {
		_ = json.Unmarshal([]byte(query.Get("outputs")), &outputs) // the engine refuses an invalid list
	}
	if len(outputs) == 0 {
		outputs = []exporter{{Type: "moby"}}
	}
	if outputs[0].Attrs == nil {
		outputs[0].Attrs = map[string]string{}
	}
	if outputs[0].isImage() && len(query["t"]) > 0 {
		outputs[0].Attrs["name"] = strings.Join(query["t"], ",")
	}
	return outputs
}

func isClassicBuild(query url.Values) bool { return query.Get("version") != "2" }

// buildOptions is what matters of a build's request, in either protocol.
type buildOptions struct {
	exporters []exporter
	classic   bool
	pulls     bool // it asks the registries for its bases
	// prefersRegistry means that it may do so unasked. POST /build does with BuildKit on the containerd store.
	prefersRegistry bool
	attested        bool // its user has asked for attestations
}

// buildPlan is how one build uses the step's names. Only the engine knows what the build reads, so that is every name.
type buildPlan struct {
	buildOptions
	t      *nameTable
	record *imagenames.Record
	writes []string
	// pins has the REPOSITORY@DIGEST of the names that the engine would otherwise look up in their registries.
	pins  map[string]string
	reads map[string]string // set by claim
	bases baseWatch
}

func (t *nameTable) planBuild(options buildOptions) (*buildPlan, error) {
	r, err := t.record()
	if err != nil {
		return nil, err
	}
	plan := &buildPlan{buildOptions: options, t: t, record: r, pins: map[string]string{}}
	for _, e := range options.exporters {
		plan.writes = tagNames(append(plan.writes, e.names()...)...)
	}
	plan.bases.allowed = map[string][]string{}
	for name, b := range r.Names {
		switch {
		case b.Pinned() != "" && (b.ID == "" || options.pulls):
			plan.pins[name] = b.Pinned()
			plan.bases.allowed[name] = []string{runimage.Digest(b.Pinned())}
		case b.ID != "" && options.prefersRegistry && !options.pulls:
			plan.bases.allowed[name] = []string{b.ID, runimage.Digest(b.Pulled), runimage.Digest(b.Pushed)}
		}
	}
	return plan, nil
}

// needsCanonical reports whether the build's images must get a name that no other build can take.
func (plan *buildPlan) needsCanonical() bool {
	isChosen := slices.ContainsFunc(plan.exporters, func(e exporter) bool { return e.option(attrCanonical, false) })
	return !plan.classic && !isChosen && len(recorded(plan.record, plan.writes)) > 0
}

// claim waits for the build's names, and gives them the step's images.
func (plan *buildPlan) claim(ctx context.Context, x *exchange) error {
	r, err := plan.t.record()
	if err != nil {
		return err
	}
	plan.reads = map[string]string{}
	for name, b := range r.Names {
		if b.Lost != "" && !slices.Contains(plan.writes, name) {
			return missing(name, b)
		}
		plan.reads[name] = b.ID
		if b.ID == "" && b.Pinned() != "" {
			plan.reads[name], err = plan.t.pinnedImage(ctx, b.Pinned())
		}
		if err != nil {
			return err
		}
	}
	c := &claim{reads: plan.reads, writes: plan.writes, deletes: plan.writes}
	switch {
	case plan.classic:
		c = &claim{reads: plan.reads, writes: plan.writes, exposes: append(slices.Clone(plan.writes), layerCache)}
	case len(plan.writes) > 0 && plan.t.p.traits(ctx).racesForNames:
		c.excludeWriters()
	}
	return plan.t.await(ctx, x, c)
}

// pinnedImage returns the ID of a digest's image, or "" unless the engine has it for its own platform.
func (t *nameTable) pinnedImage(ctx context.Context, pinned string) (string, error) {
	image, err := t.p.inspect(ctx, pinned)
	if err != nil || image.Architecture != runtime.GOARCH {
		return "", err
	}
	return image.ID, nil
}

// finish checks what a successful build has read, and binds its names to the first of ids that the engine has.
func (plan *buildPlan) finish(ctx context.Context, ids []string) error {
	if plan.t == nil {
		return nil
	}
	ctx, cancel := afterRequest(ctx)
	defer cancel()
	err := plan.checkBases(ctx)
	if err != nil {
		return errors.Join(err, plan.discard(ctx, ids))
	}
	if len(plan.writes) == 0 {
		return plan.t.noteUnnamed(ids...)
	}
	for _, e := range plan.exporters {
		if err == nil {
			err = plan.bind(ctx, e, ids)
		}
	}
	if plan.needsCanonical() {
		plan.dropCanonical(ctx, ids)
	}
	return err
}

// discard takes a refused build's names off its image. As after any failed build, the run's earlier image keeps such a name.
func (plan *buildPlan) discard(ctx context.Context, ids []string) error {
	if plan.needsCanonical() {
		plan.dropCanonical(ctx, ids)
	}
	r, err := plan.t.record()
	if err != nil {
		return err
	}
	for _, name := range plan.writes {
		failure := plan.t.restore(ctx, name, r.Names[name].ID)
		if failure != nil {
			err = errors.Join(err, plan.t.lose([]string{name}, failure))
		}
	}
	return err
}

func (plan *buildPlan) bind(ctx context.Context, e exporter, ids []string) error {
	names := tagNames(e.names()...)
	pushes := e.option("push", false) && len(ids) > 0
	if e.option("store", true) {
		return plan.t.bindFirst(ctx, names, origin{built: true, attested: plan.attested, pushed: pushes}, ids...)
	}
	if !pushes {
		return nil
	}
	return plan.t.update(func(r *imagenames.Record) {
		for _, name := range recorded(r, names) {
			r.Names[name] = r.Names[name].Replaced(imagenames.Binding{Pushed: runimage.Repository(name) + "@" + ids[0]})
		}
	})
}

// dropCanonical removes the canonical names of a built image. The engine removes NAME:TAG with each.
// After a failure, the record still has the names, and a later use restores them.
func (plan *buildPlan) dropCanonical(ctx context.Context, ids []string) {
	if len(ids) == 0 {
		return
	}
	plan.t.holding.Lock()
	defer plan.t.holding.Unlock()
	image, _ := plan.t.p.inspect(ctx, ids[0])
	for _, name := range plan.writes {
		canonical := name + "@" + image.ID
		if !slices.Contains(image.RepoTags, canonical) && !slices.Contains(image.RepoDigests, canonical) {
			continue
		}
		removals, _ := plan.t.p.engine.Remove(ctx, canonical, nil)
		if slices.Contains(removals, engineapi.Removal{Untagged: name}) {
			_ = plan.t.p.engine.Tag(ctx, image.ID, name)
		}
	}
}

const pinAdvice = "build with Buildx on Docker 23 or later, or name the base by its digest"

// checkBases returns an error if the build may have read another image than a name means to the run.
func (plan *buildPlan) checkBases(ctx context.Context) error {
	reads := maps.Clone(plan.reads)
	maps.DeleteFunc(reads, func(name, _ string) bool {
		isPulledAgain := plan.classic && plan.pulls && !plan.record.Names[name].Built()
		return isPulledAgain || slices.Contains(plan.writes, name)
	})
	wrong := plan.bases.wrong()
	for _, name := range plan.bases.unknown() {
		current, err := plan.t.p.engine.RemoteDigest(ctx, name, "") // the client's logins stay in its session with BuildKit
		if err != nil {
			return &engineError{http.StatusConflict, fmt.Sprintf("slipway: the build has taken %s from its registry, and this engine cannot tell "+
				"whether that is this run's image (%s); %s", name, err, pinAdvice)}
		}
		if !slices.Contains(plan.bases.allowed[name], current) {
			wrong = name
		}
	}
	for name, pinned := range plan.pins {
		if !plan.classic { // the classic builder leaves the name that it has pulled
			break
		}
		delete(reads, name)
		image, err := plan.t.p.inspect(ctx, name)
		if err != nil {
			return err
		}
		isOwn := image.ID == plan.reads[name] || plan.t.claims.isWriting(plan.t.id, name)
		if image.ID != "" && !isOwn && !image.HasDigest(pinned) {
			wrong = name
		}
	}
	if wrong != "" {
		return &engineError{http.StatusConflict, fmt.Sprintf("slipway: the build has taken %s from its registry, which has another image than this run; %s", wrong, pinAdvice)}
	}
	return plan.t.verify(ctx, reads)
}

// build is for POST /build.
func (q imageRequest) build(ctx context.Context) error {
	if strings.HasPrefix(q.query.Get("buildid"), "upload-request:") { // it only carries the context of another request
		return nil
	}
	classic := isClassicBuild(q.query)
	plan, err := q.planBuild(buildOptions{exporters: exportersIn(q.query), classic: classic, pulls: isOn(q.query.Get("pull")), prefersRegistry: !classic})
	if err != nil {
		return err
	}
	if plan.needsCanonical() {
		plan.exporters[0].Attrs[attrCanonical] = "true"
		outputs, failure := json.Marshal(plan.exporters)
		delete(plan.exporters[0].Attrs, attrCanonical)
		q.query.Set("outputs", string(outputs))
		q.redirect("/build")
		err = failure
	}
	if err == nil && plan.classic {
		err = q.pullPins(ctx, plan)
	}
	if err != nil {
		return err
	}
	q.x.progress.trace = plan.bases.read
	q.x.finish = func(ctx context.Context) error {
		if q.x.progress.failed {
			return nil
		}
		return plan.finish(ctx, q.x.progress.lastResult())
	}
	return plan.claim(ctx, q.x)
}

// pullPins gets the removed names for which the classic builder would pull another image, or for which checkBases could not tell.
// Its request has the client's logins.
func (q imageRequest) pullPins(ctx context.Context, plan *buildPlan) error {
	var logins map[string]registry.AuthConfig
	encoded := strings.NewReader(q.r.Header.Get("X-Registry-Config"))
	_ = json.NewDecoder(base64.NewDecoder(base64.URLEncoding, encoded)).Decode(&logins) // as in the engine, an invalid header has none
	for name, pinned := range plan.pins {
		if plan.record.Names[name].ID != "" {
			continue
		}
		auth := loginFor(name, logins)
		current, err := q.p.engine.RemoteDigest(ctx, name, auth)
		isUnmoved := current == runimage.Digest(pinned) && !slices.Contains(plan.writes, name)
		if err != nil || isUnmoved { // a registry that does not answer gives the builder nothing either
			continue
		}
		err = q.p.engine.Pull(ctx, pinned, "", auth)
		if err != nil {
			return &engineError{http.StatusConflict, fmt.Sprintf("slipway: cannot pull %s, which is this run's %s: %s", pinned, name, err)}
		}
	}
	return nil
}

// loginFor encodes the login for a name's registry, or returns "".
func loginFor(name string, logins map[string]registry.AuthConfig) string {
	host, _, _ := strings.Cut(runimage.FullName(name), "/")
	for address, login := range logins {
		address = strings.TrimPrefix(strings.TrimPrefix(address, "https://"), "http://")
		address, _, _ = strings.Cut(address, "/")
		if address == host || address == "index."+host {
			auth, _ := registry.EncodeAuthConfig(login) // strings always encode
			return auth
		}
	}
	return ""
}

// create is for a commit or an import.
func (q imageRequest) create(ctx context.Context) error {
	names := tagNames(q.targets...)
	q.x.finish = func(ctx context.Context) error {
		switch {
		case q.x.progress.failed:
			return nil
		case len(names) == 0:
			return q.noteUnnamed(q.x.progress.lastResult()...)
		}
		return q.bindFirst(ctx, names, origin{built: true}, q.x.progress.lastResult()...)
	}
	c := setting(names)
	c.excludeWriters() // the containerd store fails one of two concurrent commits that move the same name
	return q.await(ctx, q.x, c)
}
