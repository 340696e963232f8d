package auth

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// refusalPause is how long one principal's refusals share one audit entry.
	refusalPause = time.Minute
	// maxRefusals bounds the audit entries of refusals in that time: unauthenticated clients
	// must not fill the log.
	maxRefusals = 60
)

// Refusals audits who was refused, each principal at most once a minute.
type Refusals struct {
	mu    sync.Mutex
	since time.Time
	told  map[refusal]struct{}
	count map[string]int // by principal
}

type refusal struct{ principal, method string }

// due reports whether the principal's refusal is worth an entry.
func (r *Refusals) due(principal string, now time.Time) bool { return r.dueFor(principal, "", now) }

// dueFor is due for one method, so that a harmless refusal does not hide a serious one.
func (r *Refusals) dueFor(principal, method string, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.told == nil || now.Sub(r.since) >= refusalPause {
		r.since, r.told, r.count = now, map[refusal]struct{}{}, map[string]int{}
	}
	key := refusal{principal, method}
	if _, done := r.told[key]; done || len(r.told) >= maxRefusals || r.count[principal] >= maxCallerRefusals {
		return false
	}
	r.told[key] = struct{}{}
	r.count[principal]++
	return true
}

// record proposes an audit entry, also if the caller has gone. It delays the caller only briefly.
func record(ctx context.Context, p state.Proposer, actor ci.Actor, op state.Op) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Second)
	defer cancel()
	_, err := p.Propose(ctx, state.Command{Actor: actor, Op: op})
	return err
}

// Audit returns a function that logs and records a refusal of an action. It delays the
// refused caller only briefly and never changes the call's error.
func (r *Refusals) Audit(action string, p state.Proposer, log *slog.Logger) func(ctx context.Context, principal, why string) {
	return func(ctx context.Context, principal, why string) {
		if !r.due(action+" "+principal, time.Now()) {
			return
		}
		log.WarnContext(ctx, "refused", "action", action, "who", principal, "why", why)
		op := &state.RecordRefusal{Action: action, Principal: principal, Reason: why}
		if err := record(ctx, p, ci.System, op); err != nil {
			log.WarnContext(ctx, "cannot audit a refusal", "action", action, "who", principal, "error", err)
		}
	}
}
