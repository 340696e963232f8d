package api

import (
	"fmt"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/state"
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
