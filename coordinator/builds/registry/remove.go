package registry

import (
	"context"
	"slices"
	"strings"

	"github.com/opencontainers/go-digest"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Delete deletes a tag, or an image with all its tags. The name is NAME:TAG or NAME@DIGEST,
// optionally after the tenant and an address of the registry.
func (g *Registry) Delete(ctx context.Context, t *ci.Tenant, c Caller, name string) error {
	name = strings.TrimPrefix(g.Canonical(t.ID, name), ci.RegistryHost+"/")
	repo, ref, err := parseImage(strings.TrimPrefix(name, string(t.ID)+"/"))
	if err != nil {
		return err
	}
	return repository{g.space(t, ""), c, repo}.remove(ctx, ref)
}

func (p repository) remove(ctx context.Context, ref reference) error {
	name := p.fullName(p.repo) + ref.String()
	if ref.tag == "" {
		if err := p.sweep(ctx, []digest.Digest{ref.digest}, func(ctx context.Context) error { return p.removeImage(ctx, ref) }); err != nil {
			return err
		}
		p.auditDeletion(ctx, name)
		return nil
	}
	t, err := p.tag(ctx, ref.tag)
	if err != nil {
		return err
	}
	if err := p.authorize(change, "the tag "+name, t.trust); err != nil {
		return err
	}
	if err := p.deleteTag(ctx, t); err != nil {
		return err
	}
	p.auditDeletion(ctx, "the tag of "+name+"@"+t.digest.String())
	return nil
}

func (p repository) auditDeletion(ctx context.Context, what string) {
	if p.caller.Actor.Person() {
		p.audit(ctx, p.caller.Actor, &state.RecordImageChange{Tenant: p.tenant.ID, Action: "image.delete", Before: what})
	}
}

// removeImage runs under a sweep. The image's blobs, platform images and referrers stay until the next
// collection, so a client that deletes them one by one still finds them.
func (p repository) removeImage(ctx context.Context, ref reference) error {
	inv, err := p.inventory(ctx)
	if err != nil {
		return err
	}
	name, target := p.fullName(p.repo)+ref.String(), inv.manifests[image{p.repo, ref.digest}]
	if target == nil {
		return p.unknownImage(p.repo, ref)
	}
	if err := p.authorize(change, "the image "+name, target.origin.Trust); err != nil {
		return err
	}
	tags := slices.DeleteFunc(inv.tags, func(t tag) bool { return t.repo != p.repo || t.digest != ref.digest })
	for _, t := range tags {
		if err := p.authorize(change, "the tag "+p.fullName(p.repo)+":"+t.name, t.trust); err != nil {
			return err
		}
	}
	if err := p.checkUnused(ctx, inv, target); err != nil {
		return err
	}
	// This comes first, so that a repeat after an error still finds the image and its parts.
	err = p.endRetention(ctx, inv, []image{target.image}, p.caller)
	if err != nil {
		return err
	}
	for _, t := range tags {
		if err := p.deleteTag(ctx, t); err != nil {
			return err
		}
	}
	if err := p.delete(ctx, manifestKey(p.repo, ref.digest)); err != nil || target.doc.subject == "" {
		return err
	}
	return p.delete(ctx, referrerKey(p.repo, target.doc.subject, ref.digest))
}

func (p repository) checkUnused(ctx context.Context, inv *inventory, target *entry) error {
	name := p.fullName(p.repo) + "@" + target.digest.String()
	if inv.claimed[target.digest] {
		return ci.Errorf(ci.Conflict, "cannot delete %s: a push is using it; try again", name)
	}
	for _, e := range inv.manifests {
		if e.repo == p.repo && slices.ContainsFunc(e.doc.children, func(l link) bool { return l.digest == target.digest }) {
			return ci.Errorf(ci.Conflict, "cannot delete %s: it is part of the index %s; delete that with `slipway image rm %s@%[2]s`",
				name, e.digest, p.fullName(p.repo))
		}
	}
	if p.fork {
		return nil
	}
	if err := p.catchUp(ctx); err != nil {
		return err
	}
	v := p.cfg.Source.View()
	if runnerImagesOf(v, p.tenant.ID)[target.image] {
		return ci.Errorf(ci.Conflict, "cannot delete %s: it is the image of an Actions runner, or of an unfinished run's; "+
			"`slipway actions show` lists the runners", name)
	}
	needing := p.releasesOf(v, p.tenant.ID).using(target.image)
	if len(needing) > 0 {
		return neededByReleases(v, name, needing)
	}
	return nil
}

// removeBlob deletes a blob that no manifest of the tenant refers to.
func (p repository) removeBlob(ctx context.Context, d digest.Digest) error {
	if err := p.authorize(deleteBlob, "", ""); err != nil {
		return err
	}
	err := p.sweep(ctx, []digest.Digest{d}, func(ctx context.Context) error {
		b, err := p.blob(ctx, d)
		if err != nil {
			return err
		}
		inv, err := p.inventory(ctx)
		if err != nil {
			return err
		}
		if inv.claimed[d] {
			return ci.Errorf(ci.Conflict, "cannot delete the blob %s: a push is using it", d)
		}
		for _, e := range inv.manifests {
			if slices.ContainsFunc(e.doc.blobs, func(l link) bool { return l.digest == d }) {
				return ci.Errorf(ci.Conflict, "cannot delete the blob %s: it is part of %s@%s; delete that first", d, p.fullName(e.repo), e.digest)
			}
		}
		if err := p.delete(ctx, dirBlobs+digestKey(d)); err != nil {
			return err
		}
		return p.delete(ctx, b.keys()...)
	})
	if err == nil {
		p.auditDeletion(ctx, "the blob "+d.String())
	}
	return err
}
