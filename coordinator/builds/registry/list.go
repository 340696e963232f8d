package registry

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Image describes a manifest.
type Image struct {
	Repository string // TENANT/NAME
	Digest     string
	MediaType  string
	Tags       []string
	Size       int64 // with its layers and children
	PushedAt   time.Time
	PushedBy   string
	Run        ci.RunID
	Trust      ci.Trust
	Releases   []string // SERVICE/r12
}

// Compare orders images by repository, and then newest first.
func (i Image) Compare(o Image) int {
	return cmp.Or(cmp.Compare(i.Repository, o.Repository), o.PushedAt.Compare(i.PushedAt), cmp.Compare(i.Digest, o.Digest))
}

// Used returns the bytes that count against a tenant's quota.
func (g *Registry) Used(ctx context.Context, t *ci.Tenant) (int64, error) {
	return g.space(t, "").used(ctx)
}

// Images lists the images of a repository, given as NAME or TENANT/NAME, or of all if that is empty.
// It omits the children of an index and the merged caches of builds, unless they have a tag or a release of their own.
func (g *Registry) Images(ctx context.Context, t *ci.Tenant, repo string) ([]Image, error) {
	if repo != "" {
		repo = strings.TrimPrefix(repo, string(t.ID)+"/")
		if err := checkName(repo); err != nil {
			return nil, err
		}
	}
	s := g.space(t, "")
	manifests, tags, err := s.images(ctx, repo)
	if err != nil {
		return nil, err
	}
	stored, names, nested := map[string]bool{}, map[image][]string{}, map[image]bool{}
	for _, t := range tags {
		stored[t.key()] = true
	}
	for _, t := range tags {
		if i := (image{t.repo, t.digest}); t.trust == ci.TrustProtected || !stored[tagKey(t.repo, t.name, ci.TrustProtected)] {
			names[i] = append(names[i], t.name)
		}
	}
	for _, e := range manifests {
		for _, child := range e.doc.children {
			nested[image{e.repo, child.digest}] = true
		}
	}
	released := g.releasesOf(g.cfg.Source.View(), t.ID)
	var list []Image
	for i, e := range manifests {
		if (nested[i] || e.doc.mergedCache) && len(names[i]) == 0 && len(released.of(i)) == 0 {
			continue
		}
		slices.Sort(names[i])
		list = append(list, Image{
			Repository: s.fullName(i.repo), Digest: i.digest.String(), MediaType: e.origin.MediaType, Tags: names[i],
			Size: totalSize(manifests, e, map[digest.Digest]bool{}), Releases: released.of(i),
			PushedAt: e.origin.At, PushedBy: e.origin.By, Run: e.origin.Run, Trust: e.origin.Trust,
		})
	}
	slices.SortFunc(list, Image.Compare)
	return list, nil
}

func totalSize(manifests map[image]*entry, e *entry, counted map[digest.Digest]bool) int64 {
	size := e.size
	for _, b := range e.doc.blobs {
		if !counted[b.digest] && !b.foreign {
			counted[b.digest] = true
			size += b.size
		}
	}
	for _, l := range e.doc.children {
		if child := manifests[image{e.repo, l.digest}]; child != nil && !counted[l.digest] {
			counted[l.digest] = true
			size += totalSize(manifests, child, counted)
		}
	}
	return size
}
