package registry

import (
	"context"

	"github.com/opencontainers/go-digest"

	"github.com/slipway-ci/slipway/shared/ci"
)

// tag is one object below dirTags. Each trust level has its own, and the protected one hides
// the other. A member therefore cannot overwrite a protected tag, even in a race.
type tag struct {
	repo, name string
	trust      ci.Trust
	digest     digest.Digest
}

func tagKey(repo, name string, trust ci.Trust) string {
	return dirTags + repoKey(repo) + trust.String() + "/" + name
}

func (t tag) key() string { return tagKey(t.repo, t.name, t.trust) }

func (p repository) tag(ctx context.Context, name string) (tag, error) {
	// A protected push writes its tag and then deletes the member's, hence the third read.
	for _, trust := range []ci.Trust{ci.TrustProtected, ci.TrustMember, ci.TrustProtected} {
		data, err := p.read(ctx, tagKey(p.repo, name, trust))
		if !notFound(err) {
			return tag{p.repo, name, trust, digest.Digest(data)}, err
		}
	}
	return tag{}, p.unknownImage(p.repo, reference{tag: name})
}

// checkTag checks that the caller may write a tag, and returns its current digest, if any.
func (p repository) checkTag(ctx context.Context, name string) (digest.Digest, error) {
	if name == "" {
		return "", nil
	}
	t, err := p.tag(ctx, name)
	if notFound(err) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	return t.digest, p.authorize(change, "the tag "+p.fullName(p.repo)+":"+name, t.trust)
}

func (p repository) writeTag(ctx context.Context, name string, d digest.Digest) error {
	trust := p.caller.trustIn(p.tenant.ID)
	if err := p.write(ctx, tagKey(p.repo, name, trust), []byte(d)); err != nil || trust != ci.TrustProtected {
		return err
	}
	return p.delete(ctx, tagKey(p.repo, name, ci.TrustMember))
}

// deleteTag deletes a hidden member's tag first, so that it never becomes visible.
func (p repository) deleteTag(ctx context.Context, t tag) error {
	if err := p.delete(ctx, tagKey(t.repo, t.name, ci.TrustMember)); err != nil || t.trust != ci.TrustProtected {
		return err
	}
	owner, err := p.tagOwner(ctx, t.name)
	if err != nil {
		return err
	}
	err = p.delete(ctx, t.key())
	if err != nil || !p.actsFor(owner) { // another link must not become the owner by deleting the tag first
		return err
	}
	return p.originSpace(p.tenant).delete(ctx, ownerKey(p.repo, t.name))
}
