package decide

import (
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Ref returns the head that follows old when a branch or tag is at commit, which is
// empty for a deleted ref. It returns nil if nothing changed. old may be nil.
func Ref(old *ci.Head, ref, commit string) *ci.Head {
	if old == nil {
		old = &ci.Head{}
	}
	if old.Commit == commit {
		return nil
	}
	return &ci.Head{Ref: ref, Commit: commit, Generation: old.Generation + 1, Version: old.Version}
}

// PullRequest is the current state of a pull request on its forge.
type PullRequest struct {
	Number                 int
	Commit                 string
	HeadBranch, BaseBranch string
	Fork, Draft, Closed    bool
}

// Pull returns the head that follows old, or nil if nothing changed, and the action that
// the change amounts to. Actions come from comparing states and not from deliveries, so
// their order and number do not matter. old may be nil.
func Pull(old *ci.Head, now PullRequest) (next *ci.Head, action string) {
	if old == nil {
		if now.Closed {
			return nil, ""
		}
		old, action = &ci.Head{Pull: &ci.PullHead{Draft: now.Draft}}, ci.ActionOpened
	}
	h, p := *old, *old.Pull
	h.Ref, h.Pull = ci.PullRef(now.Number), &p
	if now.Closed {
		if p.Closed {
			return nil, ""
		}
		p.Closed = true
		return &h, ""
	}
	var actions []string
	switch {
	case action != "":
		actions = append(actions, action)
	case h.Commit != now.Commit:
		actions = append(actions, ci.ActionSynchronize)
	}
	if p.Closed {
		actions = append(actions, ci.ActionReopened)
	}
	if p.Draft && !now.Draft {
		actions = append(actions, ci.ActionReadyForReview)
	}
	if len(actions) == 0 && p.BaseBranch == now.BaseBranch && p.Draft == now.Draft {
		return nil, ""
	}
	if h.Commit != now.Commit { // an approval and its results belong to one commit
		h.Commit, h.Checks, p = now.Commit, nil, ci.PullHead{Commented: p.Commented}
	}
	p.Number, p.HeadBranch, p.BaseBranch = now.Number, now.HeadBranch, now.BaseBranch
	p.Fork, p.Draft, p.Closed = now.Fork, now.Draft, false
	for _, a := range actions {
		if !slices.Contains(p.Actions, a) {
			p.Actions = append(slices.Clone(p.Actions), a)
		}
	}
	if len(actions) == 0 {
		return &h, ""
	}
	h.Generation++
	return &h, actions[0]
}
