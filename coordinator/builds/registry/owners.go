package registry

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// owner is the link that a protected tag belongs to. The zero value stands for the tenant's admins.
type owner struct {
	Link ci.LinkKey `json:",omitempty"`
	Repo string     `json:",omitempty"`
	// Since is the commit at which the link first set the tag. It is empty for an assigned owner.
	Since string `json:",omitempty"`
}

func (o owner) String() string { return cmp.Or(o.Repo, "the tenant's admins") }

func ownerKey(repo, tag string) string { return dirOwners + repoKey(repo) + tag }

// isLayerCache reports whether build steps keep their layer cache under a tag. Such a tag has no owner.
func isLayerCache(tag string) bool {
	return strings.HasPrefix(tag+"-", "cache-protected-") || strings.HasPrefix(tag, "cache-protected.")
}

// actsFor reports whether a caller that may change protected tags is their owner or an admin.
func (p repository) actsFor(o owner) bool {
	return p.caller.run == "" || (o.Link != "" && o.Link == p.caller.origin.Link)
}

// tagOwner returns the owner of a protected tag. If the tag is new, the caller becomes its owner.
func (p repository) tagOwner(ctx context.Context, name string) (o owner, err error) {
	if isLayerCache(name) {
		return o, nil
	}
	o.Link, o.Repo = state.TagOwner(p.cfg.Source.View(), p.tenant.ID, p.repo+":"+name)
	if o.Link != "" {
		return o, nil
	}
	records := p.originSpace(p.tenant)
	key := ownerKey(p.repo, name)
	err = records.readJSON(ctx, key, &o)
	if !notFound(err) {
		return o, err
	}
	first, err := p.firstSetter(ctx, name)
	if err != nil {
		return o, err
	}
	data, _ := json.Marshal(owner{first.Link, first.Repo, first.SHA}) // strings always encode
	_, err = records.create(ctx, key, data)
	if err == nil { // a concurrent push may have won
		err = records.readJSON(ctx, key, &o)
	}
	return o, err
}

// firstSetter returns who has set a tag that has no recorded owner: the pusher of its image if an earlier
// release stored it and that is still known, and otherwise the caller.
func (p repository) firstSetter(ctx context.Context, name string) (ci.Origin, error) {
	var pusher ci.Origin
	t, err := p.tag(ctx, name)
	if err == nil && t.trust == ci.TrustProtected {
		pusher, err = p.lastPusher(ctx, p.repo, t.digest)
	}
	if err != nil && !notFound(err) {
		return pusher, err
	}
	byAdmin := pusher.Run == "" && pusher.Trust == ci.TrustProtected
	if byAdmin || pusher.Link != "" {
		return pusher, nil
	}
	return p.caller.origin, nil
}

// checkLayerCache hides from a protected run the layer cache that another repository has written.
func (p repository) checkLayerCache(ctx context.Context, t tag) error {
	if p.caller.trust != ci.TrustProtected || !isLayerCache(t.name) {
		return nil
	}
	origins, err := p.recordedOrigins(ctx, t.digest)
	own := func(o ci.ImageOrigin) bool {
		return o.Run == "" || o.Link.Repository() == p.caller.origin.Link.Repository()
	}
	if err != nil || len(origins) == 0 || slices.ContainsFunc(origins, own) {
		return err
	}
	return refusal(ci.NotFound, codeManifestUnknown, "%s:%s is the layer cache of %s, which another repository cannot use",
		p.fullName(p.repo), t.name, origins[0].Repo)
}

// TagName returns a tag as NAME:TAG. It may be given after the tenant and an address of the registry.
func (g *Registry) TagName(tenant ci.TenantID, name string) (string, error) {
	name = strings.TrimPrefix(g.Canonical(tenant, name), ci.RegistryHost+"/")
	repo, ref, err := parseImage(strings.TrimPrefix(name, string(tenant)+"/"))
	if err == nil && (ref.tag == "" || isLayerCache(ref.tag)) {
		err = ci.FieldErrorf(ci.Invalid, "tag", "%q has no owner: use NAME:TAG, and not a digest or a layer cache", ci.Cut(name, 300))
	}
	return repo + ref.String(), err
}
