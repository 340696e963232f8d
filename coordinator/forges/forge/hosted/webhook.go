package hosted

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/check"
)

// Verify checks a hexadecimal HMAC-SHA256 of body in constant time. With an empty
// secret nothing verifies, because any client could sign with it.
func Verify(body []byte, secret, signature string) error {
	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write(body)
	if got, err := hex.DecodeString(signature); err != nil || secret == "" || !hmac.Equal(got, mac.Sum(nil)) {
		return forge.ErrSignature
	}
	return nil
}

// Decode parses the body of a verified delivery.
func Decode(body []byte, payload any) error {
	if err := json.Unmarshal(body, payload); err != nil {
		return fmt.Errorf("%w: cannot parse the webhook body (its content type must be application/json): %w", forge.ErrInvalid, err)
	}
	return nil
}

// SetPush fills in an event from the fields that both forges send for a push.
// headCommit matters for an annotated tag, where after names the tag object.
func SetPush(event *forge.Event, ref, before, after, headCommit string) {
	switch {
	case strings.HasPrefix(ref, forge.BranchPrefix):
		event.Kind = forge.EventPush
	case strings.HasPrefix(ref, forge.TagPrefix):
		event.Kind = forge.EventTag
	default:
		return
	}
	event.Ref = ref
	if strings.Trim(before, "0") != "" {
		event.Before = before
	}
	if strings.Trim(after, "0") != "" {
		event.After = after
		if event.Kind == forge.EventTag && headCommit != "" {
			event.After = headCommit
		}
	}
}

// Validate returns the event if it has what its kind promises, with the texts
// that callers store and show cut to one short line.
func Validate(event forge.Event) (forge.Event, error) {
	event.Delivery, event.Name, event.Action = Line(event.Delivery, 100), Line(event.Name, 100), Line(event.Action, 100)
	_, _, repoErr := forge.SplitRepo(event.Repo)
	optional := func(commit string) bool { return commit == "" || forge.IsCommit(commit) }
	var ok bool
	switch event.Kind {
	case forge.EventOther:
		if repoErr != nil {
			event.Repo = ""
		}
		return event, nil
	case forge.EventPush, forge.EventTag, forge.EventRelease:
		ok = forge.IsRef(event.Ref) && optional(event.Before) && optional(event.After)
	case forge.EventPullRequest:
		ok = event.PullRequest.Number > 0 && optional(event.PullRequest.HeadCommit)
	case forge.EventComment:
		ok = event.Comment.ID > 0 && event.Comment.Number > 0
	case forge.EventJob:
		ok = event.Job.ID > 0
	case forge.EventRerun:
		ok = check.Commits(event.Rerun.Commit) == nil
	}
	if !ok || repoErr != nil {
		return forge.Event{}, fmt.Errorf("%w: the %s webhook lacks a valid repository, ref, commit or number", forge.ErrInvalid, event.Name)
	}
	return event, nil
}

// ReleasePayload is the release in a webhook of either forge.
type ReleasePayload struct {
	Tag   string `json:"tag_name"`
	Draft bool
}

// SetRelease makes event an EventRelease, unless the release is a draft, which may have no tag.
func SetRelease(event *forge.Event, release ReleasePayload) {
	if !release.Draft {
		event.Kind = forge.EventRelease
		event.Ref = forge.TagPrefix + release.Tag
	}
}
