package state

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

func init() {
	addOp[PrioritizeMerge](4)
	addOp[PauseMerges](4)
}

// MergePausesTable names the pauses of merge queues in Changes.Tables.
const MergePausesTable = "mergepause"

const (
	maxPauseReason = 300 // bytes
	maxMergePauses = 100 // of one repository
)

var mergePauseTable = register(tableSpec[string, *policy.Pause]{
	name: MergePausesTable, field: func(t *tables) **table[string, *policy.Pause] { return &t.mergePauses },
	less: cmp.Less[string], key: func(p *policy.Pause) string { return join(p.Repo, p.Base) }, watched: true,
})

// PrioritizeMerge sets the priority of a pull request until its next push or its removal from the queue.
type PrioritizeMerge struct {
	Link     ci.RepoID
	Number   int
	Priority policy.Priority
}

// Name returns "merge.priority".
func (*PrioritizeMerge) Name() string { return "merge.priority" }

func (o *PrioritizeMerge) apply(x *tx) error {
	r, err := x.repo(o.Link)
	if err != nil {
		return err
	}
	old := x.view().Pull(r, o.Number)
	switch {
	case old == nil || old.State.Ended():
		return ci.Errorf(ci.NotFound, "%s has no open pull request %d under a review policy", r.Name, o.Number)
	case !o.Priority.Valid():
		return errPriority(o.Priority)
	}
	p := *old
	x.prioritize(r, &p, o.Priority)
	x.putPull(&p)
	return nil
}

func errPriority(p policy.Priority) error {
	return ci.FieldErrorf(ci.Invalid, "priority", "the priority must be normal, high or urgent, not %q", ci.Cut(string(p), 40))
}

// prioritize changes p, which the caller stores.
func (x *tx) prioritize(r *ci.Repo, p *policy.Pull, to policy.Priority) {
	from := cmp.Or(p.Priority, policy.PriorityNormal)
	if from == to {
		return
	}
	if p.Priority = to; to == policy.PriorityNormal {
		p.Priority = ""
		if !p.State.Active() { // moving it back would waste its test and those behind
			p.Rank = time.Time{}
		}
	}
	x.overtake(r, p)
	x.recordPull(r, ci.AuditEntry{
		Action: "merge.priority", SHA: p.Head, Before: string(from), After: fmt.Sprintf("%s#%d has priority %s", r.Name, p.Number, to),
	})
}

func (x *tx) overtake(r *ci.Repo, p *policy.Pull) {
	if p.Priority == "" {
		return
	}
	for _, passed := range p.Overtake(x.view().Pulls(r)) {
		x.putPull(passed)
	}
}

// PauseMerges stops or resumes the merges into a branch. Repeating it changes nothing.
type PauseMerges struct {
	Link   ci.RepoID
	Base   string
	Reason string
	Resume bool
}

// Name returns "merge.pause".
func (*PauseMerges) Name() string { return "merge.pause" }

func (o *PauseMerges) apply(x *tx) error {
	r, err := x.repo(o.Link)
	if err != nil {
		return err
	}
	old, key := MergePause(x.view(), r, o.Base), join(policy.RepoKey(r), o.Base)
	reason := strings.Join(strings.Fields(o.Reason), " ")
	entry, notice := ci.AuditEntry{After: fmt.Sprintf("the merge queue of %s in %s", o.Base, r.Name)}, ci.MergeNotice{Base: o.Base}
	switch {
	case r.Forge == "" || o.Base == "" || strings.Contains(o.Base, sep):
		return ci.FieldErrorf(ci.Invalid, "branch", "%s has no merge queue for the branch %q", r, o.Base)
	case o.Resume && old == nil, !o.Resume && old != nil && old.Reason == reason:
	case o.Resume:
		x.t.mergePauses.delete(key)
		entry.Action, entry.Before = "merge.resume", old.String()
		x.recordPull(r, entry)
		x.notifyMerge(r, ci.NotifyMergeResumed, notice, nil, "resumed by "+x.actor.String())
	case reason == "" || len(reason) > maxPauseReason:
		return ci.FieldErrorf(ci.Invalid, "reason", "a pause needs a reason of 1 to %d bytes", maxPauseReason)
	case old == nil && len(MergePauses(x.view(), r)) >= maxMergePauses:
		return ci.Errorf(ci.Exhausted, "%s has %d paused queues, which is the maximum; resume one", r.Name, maxMergePauses)
	default:
		pause := &policy.Pause{Repo: policy.RepoKey(r), Base: o.Base, By: x.actor, Reason: reason, At: x.stamp.Wall}
		x.t.mergePauses.put(key, pause)
		entry.Reason = reason
		x.recordPull(r, entry)
		x.notifyMerge(r, ci.NotifyMergePaused, notice, nil, pause.String())
	}
	return nil
}

// MergePause returns the pause of a branch's merge queue, or nil.
func MergePause(v *View, r *ci.Repo, base string) *policy.Pause {
	p, _ := v.t.mergePauses.get(join(policy.RepoKey(r), base))
	return p
}

// MergePauses returns the pauses of a repository's merge queues, by branch.
func MergePauses(v *View, r *ci.Repo) []*policy.Pause {
	_, rows := repoRows(v.t.mergePauses, ci.RepoID(policy.RepoKey(r)))
	return rows
}
