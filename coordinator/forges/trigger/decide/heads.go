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
	// BaseVersion is as in ci.PullHead.
	BaseVersion int
}

// Retargeted reports whether the base branch has changed since p was recorded, even if it was changed back.
func Retargeted(p *ci.PullHead, base string, version int) bool {
	return p.BaseBranch != base || p.BaseVersion != 0 && p.BaseVersion < version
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
	retargeted := Retargeted(&p, now.BaseBranch, now.BaseVersion)
	if len(actions) == 0 && !retargeted && p.Draft == now.Draft {
		return nil, ""
	}
	if h.Commit != now.Commit { // an approval and its results belong to one commit
		h.Commit, h.Checks, p = now.Commit, nil, ci.PullHead{Commented: p.Commented}
		h.StartedBy = ""
	}
	if retargeted { // filters and if_changed saw the changes against the former base
		h.Checks = nil
	}
	p.Number, p.HeadBranch, p.BaseBranch, p.BaseVersion = now.Number, now.HeadBranch, now.BaseBranch, now.BaseVersion
	p.Fork, p.Draft, p.Closed = now.Fork, now.Draft, false
	for _, a := range actions {
		if !slices.Contains(p.Actions, a) {
			p.Actions = append(slices.Clone(p.Actions), a)
		}
	}
	if len(actions) > 0 || retargeted {
		h.Generation++
	}
	if len(actions) == 0 {
		return &h, ""
	}
	return &h, actions[0]
}

// ForFormerBase reports whether a run is of the pull request h, from before a retarget.
func ForFormerBase(r *ci.Run, h *ci.Head) bool {
	return h.Pull != nil && r.Trigger.PullRequest == h.Pull.Number && r.Trigger.BaseBranch != h.Pull.BaseBranch
}
