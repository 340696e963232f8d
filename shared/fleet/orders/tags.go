package orders

import (
	"context"
	"time"

	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
)

// The calls behind AttemptTags.
var (
	ClaimTag  = Call[TagRequest, TagResponse]{"/tags/claim"}
	SettleTag = Call[TagRequest, TagResponse]{"/tags/settle"}
)

// TagRequest is about a tag of an attempt's run.
type TagRequest struct {
	Attempt ci.AttemptID
	Tag     ci.RunTag
}

// TagResponse has either the run's entry, or the reason why the run cannot have one.
type TagResponse struct {
	Tag     ci.RunTag
	Invalid string `json:",omitempty"`
}

// releaseTimeout bounds the call that gives up a claim.
const releaseTimeout = 5 * time.Second

// AttemptTags implements runimage.Tags for an attempt. It waits for a coordinator.
type AttemptTags struct {
	Ask     Ask
	Attempt ci.AttemptID
}

// Claim implements runimage.Tags.
func (a AttemptTags) Claim(ctx context.Context, name string) (ci.RunTag, error) {
	return a.call(ctx, ClaimTag, ci.RunTag{Name: name})
}

// Settle implements runimage.Tags.
func (a AttemptTags) Settle(ctx context.Context, tag ci.RunTag) (ci.RunTag, error) {
	if tag.Digest != "" {
		return a.call(ctx, SettleTag, tag)
	}
	ctx, cancel := context.WithTimeout(ctx, releaseTimeout)
	defer cancel()
	response, err := SettleTag.Do(ctx, a.Ask, TagRequest{a.Attempt, tag})
	return response.Tag, err
}

func (a AttemptTags) call(ctx context.Context, call Call[TagRequest, TagResponse], tag ci.RunTag) (ci.RunTag, error) {
	backoff := retry.Spread(20*time.Millisecond, time.Second)
	for {
		response, err := call.Do(ctx, a.Ask, TagRequest{a.Attempt, tag})
		switch {
		case isUnknownCall(err): // a coordinator of 0.8.0 records no tags
			return tag, nil
		case err == nil && response.Invalid != "":
			return ci.RunTag{}, ci.Errorf(ci.Invalid, "%s", response.Invalid)
		case err == nil:
			return response.Tag, nil
		}
		err = backoff.Sleep(ctx)
		if err != nil {
			return ci.RunTag{}, err
		}
	}
}
