package builder

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/distribution/reference"
	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/shared/builds/buildjob"
	"github.com/slipway-ci/slipway/shared/builds/mirrorref"
	"github.com/slipway-ci/slipway/shared/ci"
)

// The builder resolves the bases itself, and gives BuildKit a Dockerfile that names them by digest. BuildKit would
// either prefer any tag on the engine or insist on the registry, for all bases alike.

const (
	maxConcurrentPulls = 4
	// No retry of a base's registry starts after these times, with and without a recorded digest to fall back to.
	retryWithRecord    = time.Second
	retryWithoutRecord = 15 * time.Second
)

// fullName spells an image as BuildKit does, such as docker.io/library/alpine:latest. It is empty for an invalid name.
func fullName(name string) string {
	named, err := reference.ParseNormalizedNamed(name)
	if err != nil {
		return ""
	}
	return reference.TagNameOnly(named).String()
}

// splitName splits a full name into its repository and its digest, or else its tag.
func splitName(name string) (repository, version string) {
	repository, digest, pinned := strings.Cut(name, "@")
	if strings.LastIndexByte(repository, ':') > strings.LastIndexByte(repository, '/') {
		repository, version = splitTag(repository)
	}
	if pinned {
		return repository, digest
	}
	return repository, version
}

// onEngine returns the engine's name of an image.
func (b *builder) onEngine(name string) string {
	path, inCluster := strings.CutPrefix(name, ci.RegistryHost+"/")
	if inCluster {
		return b.job.Registry + "/" + path
	}
	return name
}

// pinBases resolves the bases and rewrites the Dockerfile. It sets the builder's pull and pinned.
func (b *builder) pinBases(ctx context.Context) error {
	uses, complete := b.source.dockerfile.baseUses(b.job.Build.Target, b.job.Build.Args)
	for i, use := range uses {
		digest := b.job.RunImages[use.name]
		if digest != "" {
			uses[i].name += "@" + digest
		}
	}
	firstUse := func(of baseUse) int {
		return slices.IndexFunc(uses, func(u baseUse) bool { return u.base == of.base })
	}
	digests := make([]string, len(uses))
	pulls, pullCtx := errgroup.WithContext(ctx)
	pulls.SetLimit(maxConcurrentPulls)
	for i, use := range uses {
		if firstUse(use) != i {
			continue
		}
		pulls.Go(func() (err error) {
			digests[i], err = b.resolve(pullCtx, use.base)
			return b.explainBase(use, err)
		})
	}
	err := pulls.Wait()
	if err != nil {
		return err
	}
	b.pull = !complete
	b.pinned = map[string]baseUse{}
	for _, use := range uses {
		digest := digests[firstUse(use)]
		b.pull = b.pull && digest != ""
		_, pinned, _ := strings.Cut(use.name, "@")
		digest = cmp.Or(digest, pinned)
		err = b.checkBasePlatform(ctx, use, digest)
		if err != nil {
			return errors.New(b.headline(&use.at, err.Error()))
		}
		if digest == "" {
			if b.onEngine(use.name) != use.name {
				use.replaceIn(b.source.lines, b.source.args, b.onEngine(use.name))
			}
			continue
		}
		name, _, _ := strings.Cut(use.name, "@")
		name += "@" + digest
		use.replaceIn(b.source.lines, b.source.args, b.pinnedOnEngine(use.base, name))
		b.pinned[name] = use
	}
	return nil
}

// resolve returns the digest of a base, or "" if the build is to use the image with that name on the engine.
func (b *builder) resolve(ctx context.Context, base base) (digest string, err error) {
	_, isBuilt := b.job.RunImages[base.name] // any other name of the run has its digest by now
	if isBuilt {
		return "", nil
	}
	if !b.job.PrivateEngine && !isClusterImage(base.name) {
		repository, _ := splitName(base.name)
		tagged, _ := b.engine.inspect(ctx, base.name) // nil if the engine has no such image
		if tagged != nil && tagged.notFrom(repository) {
			return "", nil
		}
	}
	if !strings.Contains(base.name, "@") {
		return b.resolveTag(ctx, base)
	}
	digest, _, err = b.lookUp(ctx, base, b.askMirror(ctx, base))
	return digest, err
}

func isClusterImage(name string) bool { return strings.HasPrefix(name, ci.RegistryHost+"/") }

// lookUp asks a base's registry, as a runimage.LookUp. offer is the answer of the cluster's mirror.
func (b *builder) lookUp(ctx context.Context, base base, offer mirrorref.Image) (digest, outdated string, err error) {
	repository, version := splitName(base.name)
	path, inCluster := strings.CutPrefix(repository, ci.RegistryHost+"/")
	if !inCluster {
		return b.lookUpExternal(ctx, base, offer)
	}
	// There is no fallback, because the build could not push without this registry.
	err = b.retry(ctx, func() error {
		manifest, err := b.registry.manifest(ctx, path, version)
		digest = manifest.digest
		return err
	}, unavailable)
	return digest, "", err
}

func (b *builder) lookUpExternal(ctx context.Context, base base, offer mirrorref.Image) (digest, outdated string, err error) {
	repository, _ := splitName(base.name)
	// Both are nil if the engine has no such image.
	tagged, _ := b.engine.inspect(ctx, base.name)
	record, _ := b.engine.inspect(ctx, b.recordName(base))
	onHost := tagged != nil && !b.job.PrivateEngine
	unconfirmed := offer.Warning != ""
	if isConfirmed(offer) {
		fetched := b.fetchMirrored(ctx, base, offer)
		if fetched {
			return offer.Digest, "", nil
		}
	}
	recorded := recordedDigest(base.name, record)
	// The containerd store does not say where an image is from, so this includes the images built on the host.
	hostProvided := onHost && (recorded == "" || !mayReplace(tagged, record, repository))
	deadline := time.Now().Add(retryWithoutRecord)
	if recorded != "" || unconfirmed {
		deadline = time.Now().Add(retryWithRecord)
	}
	err = b.retry(ctx, func() (err error) {
		digest, err = b.fetch(ctx, base, mayReplace(tagged, record, repository))
		return err
	}, func(err error) bool { return outage(err, base.name) && !hostProvided && time.Now().Before(deadline) })
	if err != nil && unconfirmed && !refused(err, base.name) {
		var own *image
		if recorded != "" {
			own = record
		} else if onHost {
			own = tagged
		}
		fetched := b.fetchUnconfirmed(ctx, base, offer, own)
		if fetched {
			return offer.Digest, offer.Warning, nil
		}
	}
	switch {
	case err == nil:
		if digest != recorded {
			b.record(ctx, base, repository+"@"+digest)
		}
		return digest, "", nil
	case errors.Is(err, errEngineLost), ctx.Err() != nil:
		return "", "", err
	case recorded != "" && outage(err, base.name):
		b.say("warning: cannot check %s for a newer version; using the last recorded digest %s: %s",
			base.name, recorded, withRemedy(err.Error(), registryRemedy(err.Error(), base.name)))
		b.noteRecorded(base, record, recorded)
		return recorded, fmt.Sprintf("using its last known digest %s: %s", recorded, err), nil
	case hostProvided:
		b.say("warning: cannot check %s for a newer version; using the image on this host: %s", base.name, err)
		return "", "", nil
	default:
		return "", "", err
	}
}

// mayReplace reports whether a pull may move the tag of the image tagged, which it must not if that can be a user's
// own work. Either image may be nil.
func mayReplace(tagged, record *image, repository string) bool {
	if tagged == nil {
		return true
	}
	if record != nil && record.ID == tagged.ID {
		return true
	}
	digest := tagged.digestIn(repository)
	return digest != "" && digest != tagged.ID // the containerd store derives a digest from the ID of any image
}

// fetch returns the digest that a base has at its registry, and pulls the image so that a later build has it in an outage.
// It prefers a pull by tag: Docker Hub's rate limit does not count one that finds the image up to date.
func (b *builder) fetch(ctx context.Context, base base, byTag bool) (digest string, err error) {
	repository, version := splitName(base.name)
	if base.foreign || !byTag {
		version, err = b.engine.remoteDigest(ctx, base.name, b.auth(base.name))
	}
	// The classic store holds only one platform of a digest, so BuildKit pulls the others into its own cache.
	if err != nil || base.foreign {
		return version, err
	}
	return b.engine.pull(ctx, repository, version, b.auth(base.name), func() { b.say("pulling %s", base.name) })
}

// recordName returns the tag that records a base's digest on the engine. It lasts exactly as long as the image,
// without which the digest would be of no use in an outage.
func (b *builder) recordName(base base) string {
	key := sha256.Sum256(fmt.Appendf(nil, "%s %s %t", b.job.Tenant, base.name, base.foreign))
	return fmt.Sprintf("%s:%s-%x", buildjob.BaseRecords, b.job.Trust, key[:16])
}

func (b *builder) record(ctx context.Context, base base, pulled string) {
	if base.foreign {
		return
	}
	err := b.engine.tag(ctx, pulled, b.recordName(base))
	if err != nil {
		b.say("warning: cannot record the digest of %s, so the next build also needs its registry: %s", base.name, err)
	}
}

// recordedDigest returns the digest that a record, which may be nil, holds for a base, or "".
func recordedDigest(name string, record *image) string {
	if record == nil {
		return ""
	}
	repository, version := splitName(name)
	if strings.Contains(name, "@") {
		return version
	}
	return record.digestIn(repository)
}

// imagesRead returns the full names of the images that a build has read.
func (p *progress) imagesRead() (names []string) {
	for _, v := range p.vertices {
		s, isStep := v.step()
		var name string
		switch {
		case isStep && s.keyword == "FROM":
			name = s.text
		case strings.HasPrefix(v.name, "FROM "): // of COPY --from
			name = strings.TrimPrefix(v.name, "FROM ")
		case strings.HasPrefix(v.name, "docker-image://"): // the frontend
			name = strings.TrimPrefix(v.name, "docker-image://")
		}
		name = fullName(name)
		if name != "" {
			names = append(names, name)
		}
	}
	return names
}

// basesRead returns the images that a build has read, by digest. An image that is in no registry has its ID.
func (b *builder) basesRead(ctx context.Context, p *progress) (bases []string) {
	for _, name := range p.imagesRead() {
		repository, digest := splitName(name)
		if !strings.Contains(name, "@") {
			image, err := b.engine.inspect(ctx, b.onEngine(name))
			if err != nil {
				continue
			}
			digest = cmp.Or(image.digestIn(b.onEngine(repository)), image.ID)
		}
		bases = append(bases, repository+"@"+digest)
	}
	slices.Sort(bases)
	return slices.Compact(bases)
}
