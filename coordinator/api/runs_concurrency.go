package api

import (
	"fmt"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
)

// groupWait explains the wait of a run whose concurrency group is full.
func groupWait(v *state.View, r *ci.Run) *ci.WaitReason {
	var ids []string
	for _, holder := range v.GroupHolders(r) {
		ids = append(ids, string(holder.ID))
	}
	w := &ci.WaitReason{
		Code: ci.WaitConcurrency, Since: r.CreatedAt, Detail: strings.Join(ids[:min(len(ids), maxDetail)], " "),
		Message: fmt.Sprintf("waits for the concurrency group %q", r.Group),
	}
	if len(ids) > 0 {
		w.Message += ", which is held by run " + names(ids)
	}
	return w
}

// lockWait explains the wait of a job whose own concurrency group is held, or returns nil.
func lockWait(v *state.View, r *ci.Run, s *ci.StepRun) *ci.WaitReason {
	for _, lock := range r.Locks {
		if lock.State != ci.LockWaiting || !actions.InScope(r.Workflow.Step(s.ID), lock.Scope) {
			continue
		}
		w := &ci.WaitReason{Code: ci.WaitConcurrency, Since: r.CreatedAt, Message: fmt.Sprintf("waits for the concurrency group %q", lock.Group)}
		if holder := state.LockHolder(v, r.Tenant, lock.Group); holder != nil {
			w.Detail = string(holder.ID)
			w.Message += ", which is held by a job of run " + w.Detail
		}
		return w
	}
	return nil
}
