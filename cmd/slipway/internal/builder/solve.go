package builder

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/distribution/reference"

	"github.com/slipway-ci/slipway/shared/ci"
)

// build builds the image under a name.
func (b *builder) build(ctx context.Context, name string) (*progress, error) {
	present := b.presentBases(ctx)
	// BuildKit has one setting for all base images, and with it cannot use one that is in no registry.
	b.pull = true
	for _, image := range present {
		b.pull = b.pull && !image.localOnly()
	}
	if !b.pull {
		b.refresh(ctx, present)
	}
	var p *progress
	solve := func() (err error) {
		p, err = b.solve(ctx, definitionName, b.job.Build.Target, b.out, name)
		return err
	}
	unresolved := func(err error) string { return metadataOf(p.failed(b.canonical(err.Error()))) }
	err := b.retry(ctx, solve, func(err error) bool {
		// The cluster's registry is briefly unavailable while the agent restarts.
		_, _, inCluster := ci.ClusterImage(unresolved(err))
		return inCluster && temporary(err)
	})
	if err != nil && b.pull && present[unresolved(err)] != nil {
		b.say("warning: cannot check %s for a newer version; using the image on this host", unresolved(err))
		delete(present, unresolved(err))
		b.pull = false
		b.refresh(ctx, present)
		err = solve()
	}
	if err != nil {
		return nil, b.explain(err, p)
	}
	for _, note := range b.session.missingSecrets() {
		b.say("warning: %s", note)
	}
	return p, nil
}

// solve runs one build, up to a stage or the end.
func (b *builder) solve(ctx context.Context, file, target string, out io.Writer, name string) (*progress, error) {
	args, _ := json.Marshal(b.source.args) // strings always encode
	caches, _ := json.Marshal(b.cacheSources())
	query := url.Values{
		"version": {"2"}, "session": {b.session.id}, "remote": {"client-session"}, "dockerfile": {file},
		"target": {target}, "t": {name}, "buildargs": {string(args)}, "cachefrom": {string(caches)},
	}
	if b.job.NoCache && file == definitionName {
		query.Set("nocache", "1")
	}
	if b.pull {
		query.Set("pull", "1")
	}
	p := newProgress(out, b.canonical)
	return p, b.engine.stream(newRequest(ctx, http.MethodPost, "/build", query, nil), p.message)
}

// fullName spells an image as BuildKit does, such as docker.io/library/alpine:latest. It is empty for an invalid name.
func fullName(name string) string {
	named, err := reference.ParseNormalizedNamed(name)
	if err != nil {
		return ""
	}
	return reference.TagNameOnly(named).String()
}

// onEngine returns the engine's name of an image.
func (b *builder) onEngine(name string) string {
	if path, ok := strings.CutPrefix(name, ci.RegistryHost+"/"); ok {
		return b.job.Registry + "/" + path
	}
	return name
}

// presentBases returns the base images whose tags the engine has, by their full names on the engine.
func (b *builder) presentBases(ctx context.Context) map[string]*image {
	present, seen := map[string]*image{}, map[string]bool{}
	for i := range b.source.dockerfile.stages {
		name := b.onEngine(fullName(b.source.dockerfile.baseOf(i, b.source.args)))
		if name == "" || seen[name] || strings.Contains(name, "@") {
			continue
		}
		seen[name] = true
		if image, err := b.engine.inspect(ctx, name); err == nil {
			present[name] = image
		}
	}
	return present
}

// refresh pulls those of the engine's tags that come from a registry.
func (b *builder) refresh(ctx context.Context, present map[string]*image) {
	for name, image := range present {
		if image.localOnly() {
			continue
		}
		repository, tag := splitTag(name)
		if err := b.engine.pull(ctx, repository, tag, b.auth(name)); err != nil {
			b.say("warning: cannot check %s for a newer version; using the image on this host: %s", b.canonical(name), err)
		}
	}
}

// basesRead returns the images that a build has read, by digest. An image that is in no registry has its ID.
func (b *builder) basesRead(ctx context.Context, p *progress) (bases []string) {
	for _, v := range p.vertices {
		name, ok := strings.CutPrefix(v.name, "FROM ") // of COPY --from
		if s, isStep := v.step(); isStep && s.keyword == "FROM" {
			name, ok = s.text, true
		} else if frontend, isFrontend := strings.CutPrefix(v.name, "docker-image://"); isFrontend {
			name, ok = frontend, true
		}
		named, err := reference.ParseNormalizedNamed(name)
		if !ok || err != nil {
			continue
		}
		if pinned, ok := named.(reference.Digested); ok {
			bases = append(bases, named.Name()+"@"+pinned.Digest().String())
		} else if image, err := b.engine.inspect(ctx, b.onEngine(name)); err == nil {
			bases = append(bases, named.Name()+"@"+b.digestIn(image, named.Name()))
		}
	}
	slices.Sort(bases)
	return slices.Compact(bases)
}

// digestIn returns an image's digest in a repository, or its ID.
func (b *builder) digestIn(i *image, repository string) string {
	for _, entry := range i.RepoDigests {
		if digest, ok := strings.CutPrefix(fullName(b.canonical(entry)), repository+"@"); ok {
			return digest
		}
	}
	return i.ID
}
