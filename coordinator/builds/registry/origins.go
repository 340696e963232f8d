package registry

import (
	"context"
	"path"
	"strings"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

// The directories of the origin space. DESIGN.md says what each one holds.
const (
	dirPushes = "pushes/"
	dirOwners = "owners/"
	dirTakers = "takers/"
	dirReads  = "reads/"
)

const (
	// takenSuffix ends the key of a push that has moved the tag of another owner.
	takenSuffix = "-taken"
	// originLife is how long a record is kept at least. No caller can delete one, so deleting an image hides nothing.
	originLife = 30 * 24 * time.Hour
)

// originSpace holds the records of protected pushes and reads.
func (g *Registry) originSpace(t *ci.Tenant) space {
	return space{Registry: g, tenant: t, prefix: g.tenantPrefix(t) + "origins/"}
}

func shortHash(text string) string { return id.Hash(text)[:16] }

func readKey(run ci.RunID, repo string, d digest.Digest) string {
	return dirReads + string(run) + "/" + repoKey(repo) + digestKey(d)
}

// recordOrigin records a protected push, before the image or its tag can be read.
func (p repository) recordOrigin(ctx context.Context, d digest.Digest, tag string) error {
	if p.caller.trustIn(p.tenant.ID) != ci.TrustProtected {
		return nil
	}
	o := ci.ImageOrigin{Origin: p.caller.origin}
	o.Trust = ci.TrustProtected
	if p.caller.run == "" {
		o.By = p.caller.Actor
	}
	if tag != "" && !isLayerCache(tag) {
		o.Tag = p.repo + ":" + tag
		err := p.noteMove(ctx, &o, d, tag)
		if err != nil {
			return err
		}
	}
	key := pushesOf(d, o.Tag) + shortHash(string(o.Link))
	if o.TakenFrom != "" {
		key += takenSuffix
	}
	return p.originSpace(p.tenant).writeJSON(ctx, key, o)
}

func pushesOf(d digest.Digest, tag string) string {
	return dirPushes + digestKey(d) + "/" + shortHash(tag) + "/"
}

// noteMove marks a push that moves the tag of another owner. The owner's own push of an image withdraws such marks.
func (p repository) noteMove(ctx context.Context, o *ci.ImageOrigin, d digest.Digest, name string) error {
	records := p.originSpace(p.tenant)
	owner, err := p.tagOwner(ctx, name)
	if err != nil {
		return err
	}
	o.Since, err = records.firstCommit(ctx, o, owner)
	if err != nil {
		return err
	}
	current, err := p.tag(ctx, name)
	if err != nil && !notFound(err) {
		return err
	}
	if err == nil && p.caller.run != "" { // clients read a tag before they replace it
		records.discard(ctx, readKey(p.caller.run, p.repo, current.digest), p.heldKey())
	}
	if p.actsFor(owner) {
		pushes, err := records.list(ctx, pushesOf(d, o.Tag))
		for _, push := range pushes {
			if strings.HasSuffix(push.Key, takenSuffix) {
				records.discard(ctx, push.Key)
			}
		}
		return err
	}
	if current.digest == d && current.trust == ci.TrustProtected {
		return nil
	}
	o.TakenFrom = owner.String()
	return nil
}

// firstCommit returns the commit at which the link of a push first set its tag.
func (s space) firstCommit(ctx context.Context, o *ci.ImageOrigin, of owner) (string, error) {
	if o.Link == "" {
		return "", nil
	}
	if o.Link == of.Link && of.Since != "" {
		return of.Since, nil
	}
	key := dirTakers + shortHash(o.Tag) + "/" + shortHash(string(o.Link))
	first, err := s.read(ctx, key)
	if notFound(err) {
		return o.SHA, s.write(ctx, key, []byte(o.SHA))
	}
	return string(first), err
}

// noteRead records an image that a protected script or job has asked for.
func (p repository) noteRead(ctx context.Context, d digest.Digest, byTag bool) error {
	if p.caller.trust != ci.TrustProtected || p.caller.builds {
		return nil
	}
	records := p.originSpace(p.tenant)
	err := records.write(ctx, readKey(p.caller.run, p.repo, d), nil)
	if err != nil || !byTag {
		return err
	}
	return records.write(ctx, p.heldKey(), []byte(d))
}

func heldDir(o ci.Origin) string {
	return dirReads + "held-" + shortHash(string(o.Link)+" "+o.File) + "/"
}

func (p repository) heldKey() string { return heldDir(p.caller.origin) + repoKey(p.repo) + "latest" }

// HeldFor returns, for each name, the image that the scripts of a run's workflow last pulled by tag.
// An engine that still has the tag uses it without asking the registry.
func (g *Registry) HeldFor(ctx context.Context, t *ci.Tenant, r *ci.Run) ([]string, error) {
	records := g.originSpace(t)
	held, err := records.list(ctx, heldDir(r.Origin(state.LinkOf(g.cfg.Source.View(), r))))
	if err != nil {
		return nil, err
	}
	return readAll(ctx, held, func(ctx context.Context, o objectstore.Object) (string, error) {
		d, err := records.read(ctx, o.Key)
		return ci.RegistryHost + "/" + records.fullName(repoOf(path.Base(path.Dir(o.Key)))) + "@" + string(d), err
	})
}

// ReadBy returns the images that the scripts and jobs of a protected run have asked for, by digest.
func (g *Registry) ReadBy(ctx context.Context, t *ci.Tenant, run ci.RunID) (images []string, _ error) {
	records := g.originSpace(t)
	reads, err := records.list(ctx, dirReads+string(run)+"/")
	for _, read := range reads {
		repo := repoOf(path.Base(path.Dir(read.Key)))
		images = append(images, ci.RegistryHost+"/"+records.fullName(repo)+"@"+digestOf(path.Base(read.Key)).String())
	}
	return images, err
}

func (s space) recordedOrigins(ctx context.Context, d digest.Digest) ([]ci.ImageOrigin, error) {
	records := s.originSpace(s.tenant)
	pushes, err := records.list(ctx, dirPushes+digestKey(d)+"/")
	if err != nil {
		return nil, err
	}
	return readAll(ctx, pushes, func(ctx context.Context, push objectstore.Object) (o ci.ImageOrigin, err error) {
		err = records.readJSON(ctx, push.Key, &o)
		return o, err
	})
}

// lastPusher returns the origin of an image that has no record: one from a member, or from an earlier release.
func (s space) lastPusher(ctx context.Context, repo string, d digest.Digest) (ci.Origin, error) {
	pushed, _, err := s.manifest(ctx, repo, d)
	if err != nil {
		return ci.Origin{}, err
	}
	if pushed.Run == "" { // a token's label also matches the user of that name
		return ci.Origin{Trust: pushed.Trust, By: ci.Actor{Kind: ci.ActorToken, Name: pushed.By}}, nil
	}
	run, err := s.FindRun(ctx, s.tenant.ID, pushed.Run)
	if run == nil {
		return ci.Origin{Trust: pushed.Trust, Run: pushed.Run}, err
	}
	o := run.Origin(state.LinkOf(s.cfg.Source.View(), run))
	o.Trust = pushed.Trust
	return o, nil
}

// FindRun returns a run from the state or the archive, or nil if it has been deleted.
func (g *Registry) FindRun(ctx context.Context, tenant ci.TenantID, id ci.RunID) (*ci.Run, error) {
	run := g.cfg.Source.View().Run(id)
	if run != nil || g.cfg.Archived == nil {
		return run, nil
	}
	run, err := g.cfg.Archived(ctx, tenant, id)
	if notFound(err) {
		return nil, nil
	}
	return run, err
}

// Describe returns an image with its origins. For one of another registry, or one that does not exist, it only splits the reference.
func (g *Registry) Describe(ctx context.Context, t *ci.Tenant, name string) (image ci.UsedImage, err error) {
	image.Name, image.Digest, _ = strings.Cut(name, "@")
	tenant, rest, _ := ci.ClusterImage(g.Canonical(t.ID, name))
	if !strings.Contains(rest, ":") {
		rest += ":latest"
	}
	repo, ref, invalid := parseImage(rest)
	if tenant != t.ID || invalid != nil {
		return image, nil //nolint:nilerr // an invalid name is no image of this registry
	}
	p := repository{space: g.space(t, ""), repo: repo}
	image.Name = ci.RegistryHost + "/" + p.fullName(repo)
	if ref.tag != "" {
		found, err := p.tag(ctx, ref.tag)
		if err != nil {
			return image, ignoreNotFound(err)
		}
		ref.digest = found.digest
	}
	image.Digest = ref.digest.String()
	image.Origins, err = p.recordedOrigins(ctx, ref.digest)
	if err != nil {
		return image, err
	}
	for i, o := range image.Origins {
		if !strings.HasPrefix(o.Tag, repo+":") { // a tag of another name has not led to this image
			image.Origins[i] = ci.ImageOrigin{Origin: o.Origin}
		}
	}
	if len(image.Origins) > 0 {
		return image, nil
	}
	pusher, err := p.lastPusher(ctx, repo, ref.digest)
	if err == nil {
		image.Origins = []ci.ImageOrigin{{Origin: pusher}}
	}
	return image, ignoreNotFound(err)
}

func ignoreNotFound(err error) error {
	if notFound(err) {
		return nil
	}
	return err
}

// collectOrigins deletes the old records of images that no longer exist, and old reads.
func (g *Registry) collectOrigins(ctx context.Context, t *ci.Tenant) error {
	records := g.originSpace(t)
	all, err := records.list(ctx, "")
	if err != nil || len(all) == 0 {
		return err
	}
	manifests, err := g.space(t, "").list(ctx, dirManifests)
	if err != nil {
		return err
	}
	exists := map[string]bool{}
	for _, m := range manifests {
		exists[path.Base(m.Key)] = true
	}
	var expired []string
	for _, o := range all {
		rest, isPush := strings.CutPrefix(o.Key, dirPushes)
		image, _, _ := strings.Cut(rest, "/")
		unused := strings.HasPrefix(o.Key, dirReads) || (isPush && !exists[image])
		if unused && time.Since(o.ModTime) > originLife {
			expired = append(expired, o.Key)
		}
	}
	return records.delete(ctx, expired...)
}
