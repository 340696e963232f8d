package registry

import (
	"net/http"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/opencontainers/image-spec/specs-go"
	oci "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/slipway-ci/slipway/shared/ci"
)

func (c *call) listTags() error {
	ctx := c.r.Context()
	objects, err := c.list(ctx, dirTags+repoKey(c.repo))
	if err != nil {
		return err
	}
	if len(objects) == 0 {
		manifests, err := c.list(ctx, dirManifests+repoKey(c.repo))
		if err != nil {
			return err
		}
		if len(manifests) == 0 {
			return ci.Errorf(ci.NotFound, "there is no repository %s", c.fullName(c.repo))
		}
	}
	var names []string
	for _, o := range objects {
		if t, ok := parseTagKey(o.Key); ok && c.authorize(resolve, t.name, t.trust) == nil {
			names = append(names, t.name)
		}
	}
	if names, err = c.page(names); err != nil {
		return err
	}
	writeJSON(c.w, http.StatusOK, "application/json", map[string]any{"name": c.route.name, "tags": names})
	return nil
}

func (g *Registry) catalog(c *call, caller Caller) error {
	var names []string
	for _, t := range g.cfg.Source.View().Tenants() {
		if decide(caller, request{action: pull, tenant: t.ID}) != nil {
			continue
		}
		s := g.space(t, caller.fork())
		objects, err := s.list(c.r.Context(), dirManifests)
		if err != nil {
			return err
		}
		for _, o := range objects {
			name := repoOf(path.Base(path.Dir(o.Key)))
			if c.implied == "" {
				name = s.fullName(name)
			}
			names = append(names, name)
		}
	}
	names, err := c.page(names)
	if err != nil {
		return err
	}
	writeJSON(c.w, http.StatusOK, "application/json", map[string]any{"repositories": names})
	return nil
}

// page sorts names and applies the parameters n and last. It links to the next page, if there is one.
func (c *call) page(names []string) ([]string, error) {
	query := c.r.URL.Query()
	slices.Sort(names)
	names = slices.DeleteFunc(slices.Compact(names), func(name string) bool { return name <= query.Get("last") })
	if query.Has("n") {
		n, err := strconv.Atoi(query.Get("n"))
		if err != nil || n < 0 {
			return nil, ci.Errorf(ci.Invalid, "the parameter n must be a number that is not negative, not %q", ci.Cut(query.Get("n"), 100))
		}
		if n > 0 && n < len(names) {
			c.linkNext(query, names[n-1])
		}
		names = names[:min(n, len(names))]
	}
	return append([]string{}, names...), nil // never null in JSON
}

func (c *call) linkNext(query url.Values, last string) {
	query.Set("last", last)
	c.w.Header().Set("Link", "<"+c.r.URL.Path+"?"+query.Encode()+`>; rel="next"`)
}

// listReferrers ends a page once it has read maxManifest bytes, which bounds the response.
func (c *call) listReferrers() error {
	ctx, query := c.r.Context(), c.r.URL.Query()
	subject, err := parseDigest(c.route.last)
	if err != nil {
		return err
	}
	objects, err := c.list(ctx, referrerKey(c.repo, subject, ""))
	if err != nil {
		return err
	}
	index := oci.Index{Versioned: specs.Versioned{SchemaVersion: 2}, MediaType: oci.MediaTypeImageIndex, Manifests: []oci.Descriptor{}}
	wanted, last, read := query.Get("artifactType"), query.Get("last"), 0
	for _, object := range objects {
		d := digestOf(path.Base(object.Key))
		if d.String() <= last {
			continue
		}
		if read >= maxManifest {
			c.linkNext(query, last)
			break
		}
		o, body, err := c.manifest(ctx, c.repo, d)
		if notFound(err) {
			continue // the link is written first and deleted last
		}
		if err != nil {
			return err
		}
		doc, err := parseManifest(o.MediaType, body)
		if err != nil {
			return err
		}
		last, read = d.String(), read+len(body)
		if c.authorize(resolve, d.String(), o.Trust) == nil && (wanted == "" || wanted == doc.artifactType) {
			index.Manifests = append(index.Manifests, oci.Descriptor{
				MediaType: o.MediaType, Digest: d, Size: int64(len(body)), ArtifactType: doc.artifactType, Annotations: doc.annotations,
			})
		}
	}
	if wanted != "" {
		c.w.Header().Set("OCI-Filters-Applied", "artifactType")
	}
	writeJSON(c.w, http.StatusOK, oci.MediaTypeImageIndex, index)
	return nil
}

func parseTagKey(key string) (t tag, ok bool) {
	fields := strings.Split(key, "/")
	if len(fields) != 4 {
		return tag{}, false
	}
	t = tag{repo: repoOf(fields[1]), name: fields[3]}
	if fields[2] == ci.TrustProtected.String() {
		t.trust = ci.TrustProtected
	}
	return t, true
}
