package runimage

import (
	"context"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Tags is a run's record of the digests that its tags mean. Use it through ResolveTag.
type Tags interface {
	// Claim returns the run's entry for a Name, and waits while another step resolves it.
	// If the entry has no digest, the caller must resolve the tag and call Settle.
	Claim(ctx context.Context, name string) (ci.RunTag, error)
	// Settle proposes a digest, and returns the entry that counts. Without a digest, it gives up the claim.
	Settle(ctx context.Context, tag ci.RunTag) (ci.RunTag, error)
}

// LookUp asks for the current digest of a tag. outdated is set if that is only the last known one, and says why.
// The digest is empty if the name means an image that only the host has.
type LookUp func(context.Context) (digest, outdated string, err error)

// ResolveTag returns what a Name means in a run. Only the first step that needs it calls lookUp.
func ResolveTag(ctx context.Context, tags Tags, name string, lookUp LookUp) (ci.RunTag, error) {
	tag, err := tags.Claim(ctx, name)
	if err != nil || tag.Digest != "" {
		return tag, err
	}
	digest, outdated, err := lookUp(ctx)
	if err != nil || digest == "" {
		_, _ = tags.Settle(context.WithoutCancel(ctx), tag) // the claim also expires
		return ci.RunTag{}, err
	}
	tag.Digest, tag.Outdated = digest, outdated
	return tags.Settle(ctx, tag)
}

// FollowsTag reports whether a container's image is the one that ResolveTag returns.
func FollowsTag(image string, pull ci.PullPolicy) bool {
	return pull != ci.PullAlways && pull != ci.PullNever && Name(image) != ""
}
