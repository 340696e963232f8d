package auth

import (
	"context"
	"log/slog"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/rpc"
)

// maxCallerRefusals is one caller's part of maxRefusals, so that it cannot crowd out the others.
const maxCallerRefusals = 10

// callAudit records what authenticated callers do without changing the state: each caller
// and method at most once a minute. Refusals and exports have separate limits, and share none
// with unauthenticated clients.
type callAudit struct {
	proposer          state.Proposer // nil records nothing
	log               *slog.Logger
	refusals, exports Refusals
}

// allowed records an export before it starts. An export also works without a quorum and
// during an upgrade, when only the coordinator's log has it.
func (a *callAudit) allowed(ctx context.Context, method string, caller ci.Actor) {
	action := rpc.Lookup(method).ExportAction
	if a.proposer == nil || action == "" || !a.exports.due(caller.String()+" "+action, time.Now()) {
		return
	}
	if err := record(ctx, a.proposer, caller, &state.RecordAccess{Action: action}); err != nil {
		a.log.WarnContext(ctx, "cannot audit an export", "action", action, "who", caller, "error", err)
	}
}

// ended records a privileged call that the permission table or its handler has forbidden.
func (a *callAudit) ended(ctx context.Context, method string, caller ci.Actor, err error) {
	if a.proposer == nil || err == nil || ci.KindOf(err) != ci.Forbidden || PermissionOf(method) == Read || PermissionOf(method) == Public ||
		!a.refusals.dueFor(caller.String(), method, time.Now()) {
		return
	}
	why := strings.TrimPrefix(method, "/slipway.v1.") + ": " + err.Error()
	op := &state.RecordRefusal{Action: "call.refuse", Principal: caller.String(), Reason: ci.Cut(why, state.MaxRefusal)}
	if err := record(ctx, a.proposer, caller, op); err != nil {
		a.log.WarnContext(ctx, "cannot audit a refusal", "method", method, "who", caller, "error", err)
	}
}
