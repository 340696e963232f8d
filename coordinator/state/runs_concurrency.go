package state

import (
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Concurrency groups are enforced here and not in the engine: runs enter and leave a
// group in the log's order, so the limit holds across leader changes.

// The two kinds of member in the index runsByGroup.
const (
	groupActive  = "active"
	groupWaiting = "waiting"
)

// groupKeys indexes the unfinished runs of groups. A held run that is being canceled
// will start nothing and is left out.
func groupKeys(r *ci.Run, emit func(string)) {
	lockKeys(r, emit)
	switch {
	case r.Group == "" || r.State.Terminal():
	case !r.Held:
		emit(groupPrefix(r, groupActive) + string(r.ID))
	case r.Cancel == nil:
		emit(groupPrefix(r, groupWaiting) + string(r.ID))
	}
}

func groupPrefix(r *ci.Run, kind string) string { return join(string(r.Tenant), r.Group, kind) + sep }

// members returns one kind of member of r's group, oldest first.
func (t *tables) members(r *ci.Run, kind string) (runs []*ci.Run) {
	prefix := groupPrefix(r, kind)
	for _, s := range keysUnder(t.runs.indexes[runsByGroup], prefix) {
		member, _ := t.runs.get(ci.RunID(s[len(prefix):]))
		runs = append(runs, member)
	}
	return runs
}

// groupFull reports whether a run that enters its group has to wait.
func (t *tables) groupFull(r *ci.Run) bool {
	_, queue := firstKey(t.runs.indexes[runsByGroup], groupPrefix(r, groupWaiting))
	return queue || len(t.members(r, groupActive)) >= r.Workflow.Concurrency.Limit
}

// resolveConflict applies on_conflict for a run that is about to be created. It changes
// nothing when it returns an error.
func (x *tx) resolveConflict(r *ci.Run) error {
	c := r.Workflow.Concurrency
	if (r.Group == "") != (c == nil) || strings.Contains(r.Group, sep) {
		return ci.Errorf(ci.Invalid, "cannot create run %s: %q is not a concurrency group of its workflow", r.ID, r.Group)
	}
	if c == nil || r.ParallelTest() || !x.t.groupFull(r) {
		return nil
	}
	var superseded []*ci.Run
	switch c.OnConflict {
	case ci.ConflictReject:
		return ci.Errorf(ci.Conflict, "cannot start %s: its concurrency group %q is full, and on_conflict is reject; try again when a run of the group has finished", r.Workflow.Name, r.Group)
	case ci.ConflictCancelQueued:
		superseded = x.t.members(r, groupWaiting)
	case ci.ConflictCancelRunning:
		staying := slices.DeleteFunc(slices.Concat(x.t.members(r, groupActive), x.t.members(r, groupWaiting)),
			func(o *ci.Run) bool { return o.Cancel != nil })
		superseded = staying[:max(0, len(staying)-c.Limit+1)]
	case ci.ConflictQueue:
	}
	// Newest first, so that no waiting run is released only to be canceled.
	for _, o := range slices.Backward(superseded) {
		if o.Source.SHA == r.Source.SHA && o.Event() != r.Event() {
			continue // each event has a status of its own, and both must get a result
		}
		if o.ParallelTest() {
			continue
		}
		current, _ := x.t.runs.get(o.ID)
		e := x.edit(current)
		note := "superseded by run " + string(r.ID)
		e.run.Cancel = &ci.CancelRequest{By: ci.System, Reason: ci.ReasonSuperseded, Note: note, At: x.stamp.Cluster}
		e.run.State, e.run.Reason, e.run.Message = ci.RunCanceling, ci.ReasonSuperseded, note
		e.save()
	}
	return nil
}

// enterGroup sets Held on a run that is about to be stored: a new or retried run waits
// if its group is full.
func (x *tx) enterGroup(old, r *ci.Run) {
	switch {
	case r.Group == "":
	case r.State.Terminal():
		r.Held = false
	case old == nil || old.State.Terminal():
		r.Held = x.t.groupFull(r)
	}
}

// releaseGroup lets the oldest waiting run of r's group start if there is a free place.
// Saving that run releases the next.
func (x *tx) releaseGroup(old, r *ci.Run) {
	if r.Group == "" || old == nil || old.State == r.State && old.Held == r.Held {
		return
	}
	prefix := groupPrefix(r, groupWaiting)
	key, found := firstKey(x.t.runs.indexes[runsByGroup], prefix)
	if !found {
		return
	}
	next, _ := x.t.runs.get(ci.RunID(key[len(prefix):]))
	if len(x.t.members(r, groupActive)) < next.Workflow.Concurrency.Limit {
		e := x.edit(next)
		e.run.Held = false
		e.save()
	}
}

// GroupHolders returns the runs that occupy r's concurrency group, oldest first.
func (v *View) GroupHolders(r *ci.Run) []*ci.Run { return v.t.members(r, groupActive) }
