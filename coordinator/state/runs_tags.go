package state

import (
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// RunTagsLevel is the level from which runs record their tags.
	RunTagsLevel = 10
	// TagClaimLife is how long other steps wait for the one that resolves a tag.
	TagClaimLife = 30 * time.Second

	maxRunTags = 1000
	maxTagText = 500
)

func init() {
	addOp[ClaimRunTag](RunTagsLevel)
	addOp[SettleRunTag](RunTagsLevel)
}

// ClaimRunTag chooses the one caller that resolves a tag for a run, unless the run has a digest or a current claim.
// The proposer must read the result from the run's Tags.
type ClaimRunTag struct {
	Run   ci.RunID
	Tag   string
	Trust ci.Trust `json:",omitempty"`
	Claim string
}

// Name returns "run.claim_tag".
func (*ClaimRunTag) Name() string { return "run.claim_tag" }

func (o *ClaimRunTag) apply(x *tx) error {
	r, err := x.run(o.Run)
	if err != nil {
		return err
	}
	i := r.TagIndex(o.Tag, o.Trust)
	if i >= 0 && !TagIsFree(r.Tags[i], x.stamp.Cluster) {
		return nil
	}
	return x.putRunTag(r, i, ci.RunTag{Name: o.Tag, Trust: o.Trust, Claim: o.Claim, Claimed: x.stamp.Cluster})
}

// TagIsFree reports whether a tag has no digest, and its claim has expired.
func TagIsFree(tag ci.RunTag, now ci.ClusterTime) bool {
	return tag.Digest == "" && now.Sub(tag.Claimed) >= TagClaimLife
}

// SettleRunTag stores the digest of a tag, unless the run has one. Without a digest, it gives up the claim.
// The proposer must read the result from the run's Tags.
type SettleRunTag struct {
	Run ci.RunID
	Tag ci.RunTag
}

// Name returns "run.settle_tag".
func (*SettleRunTag) Name() string { return "run.settle_tag" }

func (o *SettleRunTag) apply(x *tx) error {
	r, err := x.run(o.Run)
	if err != nil {
		return err
	}
	i := r.TagIndex(o.Tag.Name, o.Tag.Trust)
	switch {
	case i >= 0 && r.Tags[i].Digest != "":
		return nil
	case imageDigest.MatchString(o.Tag.Digest):
		return x.putRunTag(r, i, ci.RunTag{Name: o.Tag.Name, Trust: o.Tag.Trust, Digest: o.Tag.Digest, Outdated: ci.Cut(o.Tag.Outdated, maxTagText)})
	case o.Tag.Digest != "":
		return ci.Errorf(ci.Invalid, "%q is not an image digest", ci.Cut(o.Tag.Digest, maxID))
	case i >= 0 && r.Tags[i].Claim == o.Tag.Claim:
		e := x.edit(r)
		e.run.Tags = slices.Concat(r.Tags[:i], r.Tags[i+1:])
		e.save()
	}
	return nil
}

// putRunTag replaces entry i of a run's tags, or adds one if i is negative.
func (x *tx) putRunTag(r *ci.Run, i int, tag ci.RunTag) error {
	if len(tag.Name) > maxTagText {
		return ci.Errorf(ci.Invalid, "an image name has at most %d bytes", maxTagText)
	}
	if i < 0 && len(r.Tags) >= maxRunTags {
		return ci.Errorf(ci.Invalid, "a run can use at most %d image tags; name the others by digest", maxRunTags)
	}
	e := x.edit(r)
	e.run.Tags = slices.Clone(r.Tags)
	if i < 0 {
		e.run.Tags = append(e.run.Tags, tag)
	} else {
		e.run.Tags[i] = tag
	}
	e.save()
	return nil
}
