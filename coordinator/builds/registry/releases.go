package registry

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/opencontainers/go-digest"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// releases holds releases by the digest of their image.
type releases map[digest.Digest][]release

type release struct {
	*service.Release
	repository string // with any host
}

// releasesOf returns the releases that can keep a tenant's images.
func (g *Registry) releasesOf(v *state.View, tenant ci.TenantID) releases {
	owners := []*ci.Tenant{{ID: tenant}}
	if g.cfg.LocalAddress != "" && tenant == ci.DefaultTenant {
		owners = v.Tenants()
	}
	all := releases{}
	for _, owner := range owners {
		for _, name := range append(v.ServiceNames(owner.ID), state.DataOf(v).CompanionNames(owner.ID)...) {
			all.add(state.AvailableReleases(v, name))
		}
		pruned := slices.DeleteFunc(state.DataOf(v).ReleasesOfData(owner.ID), func(r *service.Release) bool { return v.Release(r.ID) != nil })
		all.add(pruned)
	}
	return all
}

// add ignores the releases whose image has no digest.
func (all releases) add(list []*service.Release) {
	for _, r := range list {
		name, d, pinned := strings.Cut(r.Digest, "@")
		if !pinned {
			name, d, pinned = strings.Cut(r.Image, "@")
		}
		colon := strings.LastIndexByte(name, ':')
		if colon > strings.LastIndexByte(name, '/') {
			name = name[:colon]
		}
		if pinned {
			all[digest.Digest(d)] = append(all[digest.Digest(d)], release{r, name})
		}
	}
}

// using returns the releases of an image. It ignores the host, because a registry has many addresses.
func (all releases) using(i image) (list []*service.Release) {
	for _, candidate := range all[i.digest] {
		if strings.HasSuffix(candidate.repository, "/"+i.repo) {
			list = append(list, candidate.Release)
		}
	}
	return list
}

// of returns the releases of an image as SERVICE/r12.
func (all releases) of(i image) (names []string) {
	for _, r := range all.using(i) {
		names = append(names, r.Service+"/"+r.Name())
	}
	return names
}

// neededByReleases returns the refusal to delete the named image, which has at least one release.
func neededByReleases(v *state.View, name string, list []*service.Release) error {
	first := list[0]
	var names []string
	for _, r := range list {
		use := state.UseOfRelease(v, r)
		if use != nil {
			return ci.Errorf(ci.Conflict, "cannot delete %s: the release %s/%s needs it, and %s; %s", name, r.Service, r.Name(), use.Reason, use.Remedy)
		}
		if r.Service == first.Service {
			names = append(names, r.Name())
		}
	}
	return ci.Errorf(ci.Conflict, "cannot delete %s: the release %s/%s needs it, and is retained for rollbacks; "+
		"a tenant admin can delete that with `slipway release rm %s --service %[2]s`", name, first.Service, first.Name(), strings.Join(names, " "))
}

// Freed is the result of FreeReleased.
type Freed struct {
	Bytes int64
	// Remaining has a sentence for each image that still exists.
	Remaining []string
}

// FreeReleased ends the retention period of the images of deleted releases, and collects the tenant's garbage.
// The actor must be an admin of the tenant.
func (g *Registry) FreeReleased(ctx context.Context, t *ci.Tenant, actor ci.Actor, list []*service.Release) (Freed, error) {
	s := g.space(t, "")
	inv, err := s.inventory(ctx)
	if err != nil {
		return Freed{}, err
	}
	deleted := releases{}
	deleted.add(list)
	var roots []image
	for i := range inv.manifests {
		if len(deleted.using(i)) > 0 {
			roots = append(roots, i)
		}
	}
	if len(roots) == 0 {
		return Freed{}, nil
	}
	err = s.endRetention(ctx, inv, roots, Caller{Actor: actor, Role: ci.RoleAdmin, Tenant: t.ID})
	if err != nil {
		return Freed{}, err
	}
	done, err := g.Collect(ctx, t, actor, CollectOptions{})
	if err != nil {
		return Freed{}, err
	}
	images, err := g.Images(ctx, t, "")
	if err != nil {
		return Freed{}, err
	}
	freed := Freed{Bytes: done.Bytes}
	for _, i := range images {
		repo := strings.TrimPrefix(i.Repository, string(t.ID)+"/")
		owners := deleted.using(image{repo, digest.Digest(i.Digest)})
		if len(owners) > 0 {
			freed.Remaining = append(freed.Remaining, "the image of "+owners[0].Name()+" remains, "+whyKept(i))
		}
	}
	return freed, nil
}

func whyKept(i Image) string {
	remedy := fmt.Sprintf("delete it with `slipway image rm %s@%s`", i.Repository, i.Digest)
	switch {
	case len(i.Releases) > 0:
		return "because the release " + i.Releases[0] + " needs it"
	case len(i.Tags) > 0:
		return "because it has the tag " + i.Tags[0] + "; " + remedy
	}
	return "because of an unfinished run, a copy in another repository or a recent restore; wait for garbage collection, or " + remedy
}
