package pipeline

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/delivery/contributors"
	gates "github.com/slipway-ci/slipway/coordinator/delivery/policy"
	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// shipped returns what deploying a release changes at a key: its own commits, and those behind its changed images.
func (d decider) shipped(k service.Key, release string) changes {
	c := d.changes(spanOf(d.v, k, release))
	r := d.v.Release(release)
	if r == nil {
		return c
	}
	if unlinked(d.v, r) { // the commits may be cached, but the contributors of their pull requests need the link
		c.unread = "the repository is no longer linked"
	}
	before := cmp.Or(serving(d.v, k), &service.Release{})
	if c.truncated {
		d.addReleased(&c, before, r)
	}
	earlier := imagesOf(before)
	for _, image := range r.Images {
		if !slices.ContainsFunc(earlier, func(e ci.UsedImage) bool { return e.Name == image.Name && e.Digest == image.Digest }) {
			d.addImage(&c, r.Tenant, image, before)
		}
	}
	for _, image := range before.Images {
		if !image.Released && !slices.ContainsFunc(imagesOf(r), func(e ci.UsedImage) bool { return e.Name == image.Name }) {
			c.images = append(c.images, promotion.ImageChange{Name: image.Name, From: image.Digest})
		}
	}
	return c
}

// addReleased completes a log that the forge has cut, as it does in a busy monorepo, with the commits of the releases in between.
func (d decider) addReleased(c *changes, before, r *service.Release) {
	for _, between := range d.v.Releases(r.Service) {
		skipped := between.Number > before.Number && between.Number < r.Number && between.Trust == ci.TrustProtected
		listed := slices.ContainsFunc(c.commits, func(commit forge.LogCommit) bool { return commit.SHA == between.Source.SHA })
		if skipped && !listed && between.Repo == r.Repo {
			own := d.changes(span{repo: spanOf(d.v, d.key, r.ID).repo, head: between.Source.SHA})
			c.commits = slices.Concat(c.commits, own.commits)
			c.unread = cmp.Or(c.unread, own.unread)
		}
	}
}

// imagesOf returns a release's own image and those that it was made from. An older release has only the digests of its bases.
func imagesOf(r *service.Release) []ci.UsedImage {
	images := slices.Clone(r.Images)
	names := []string{r.Digest}
	if r.Provenance != nil && r.Provenance.Build != nil {
		names = append(names, r.Provenance.Build.Bases...)
	}
	for _, name := range names {
		name, digest, _ := strings.Cut(name, "@")
		images = append(images, ci.UsedImage{Name: name, Digest: digest})
	}
	return images
}

// addImage adds a changed image, with the commits and people behind the change.
func (d decider) addImage(c *changes, tenant ci.TenantID, image ci.UsedImage, before *service.Release) {
	earlier := imagesOf(before)
	var old ci.UsedImage
	i := slices.IndexFunc(earlier, func(e ci.UsedImage) bool { return e.Name == image.Name })
	if i >= 0 {
		old = earlier[i]
	}
	change := promotion.ImageChange{Name: image.Name, From: old.Digest, To: image.Digest}
	var commits []forge.LogCommit
	for _, o := range image.Origins {
		change.To += ", from " + oneLine(o.String(), 200)
		if taken(d.v, tenant, o) {
			change.To += fmt.Sprintf(" (%s belongs to %s)", o.Tag, oneLine(o.TakenFrom, 200))
		}
		for _, in := range o.Manual[:min(len(o.Manual), 3)] {
			change.To += "; " + oneLine(in.String(), 200)
		}
		behind := contributors.OfOrigin(linkByKey(d.v, tenant, o.Link), o.Origin)
		if o.TakenFrom == "" && (before.ID == "" || o.Link == before.Link) {
			o.Since = "" // a first deployment lists no history, and that of the service's own link has been listed
		}
		if behind.Repo == nil && o.Link != "" {
			c.unread = cmp.Or(c.unread, "the repository of image "+image.Name+" is no longer linked")
		}
		for _, sp := range spansOf(behind.Repo, o, old) {
			read := d.changes(sp)
			behind.Commits = slices.Concat(behind.Commits, read.commits, read.head)
			c.unread = cmp.Or(c.unread, read.unread)
			c.imageTruncated = c.imageTruncated || read.truncated
		}
		merged := slices.ContainsFunc(behind.Commits, func(commit forge.LogCommit) bool { return commit.SHA == o.SHA && len(commit.Parents) > 1 })
		provided := o.Run == "" && before.ID == "" && !image.Released // by an admin, before the first deployment
		if (merged || provided) && o.Trust == ci.TrustProtected {     // neither is authorship
			behind.Actors = nil
		}
		commits = append(commits, behind.Commits...)
		c.inherited = append(c.inherited, behind)
	}
	change.Commits = storedCommits(commits)
	c.images = append(c.images, change)
}

// spansOf returns the commits of a link that lead from an earlier image to an origin. link may be nil.
func spansOf(link *ci.Repo, o ci.ImageOrigin, old ci.UsedImage) []span {
	if link == nil {
		return nil
	}
	for _, earlier := range old.Origins {
		if earlier.Link == o.Link {
			return []span{{link.ID, earlier.SHA, o.SHA}}
		}
	}
	if o.Since != "" && o.Since != o.SHA {
		return []span{{link.ID, o.Since, o.SHA}, {link.ID, "", o.Since}}
	}
	return []span{{link.ID, "", o.SHA}}
}

func linkByKey(v *state.View, tenant ci.TenantID, key ci.LinkKey) *ci.Repo {
	for _, link := range v.ReposOf(tenant) {
		if link.Key() == key {
			return link
		}
	}
	return nil
}

// taken reports whether a push has moved the tag of another owner, and no admin has assigned the tag to its link since.
func taken(v *state.View, tenant ci.TenantID, o ci.ImageOrigin) bool {
	assigned, _ := state.TagOwner(v, tenant, o.Tag)
	return o.TakenFrom != "" && (assigned == "" || assigned != o.Link)
}

// inherit gives the facts of a release the origins of its images. A protected run can use an unprotected base only
// by a digest in its reviewed files, so the trust level of an origin counts only for the released image itself.
func inherit(v *state.View, r *service.Release, facts *gates.Release) {
	facts.Built = facts.Built && !r.NotBuilt
	facts.Uploaded = r.Run == "" && r.Provenance != nil
	for _, image := range r.Images {
		protected := false
		for _, o := range image.Origins {
			if o.Trust != ci.TrustProtected && !image.Released {
				continue
			}
			protected = protected || o.Trust == ci.TrustProtected
			for _, in := range o.Manual {
				in.Run = cmp.Or(in.Run, o.Run)
				facts.Manual = append(slices.Clip(facts.Manual), in)
			}
			if taken(v, r.Tenant, o) {
				facts.ForeignTag = fmt.Sprintf("the release was made from %s as set by %s, and that tag belongs to %s", o.Tag, o.Origin, o.TakenFrom)
			}
		}
		if image.Released && !protected {
			facts.Protected = false
		}
	}
}
