package forgerunners

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// The intervals between two sweeps of a scope: while it has runners that have ended, and otherwise.
	retrySweepInterval, sweepInterval = 10 * time.Second, 10 * time.Minute
	// abandonAfter is how long the leader tries to remove the registration of a runner that has ended. GitHub removes it after a day.
	abandonAfter = 24 * time.Hour
)

// sweep is the last sweep of a scope.
type sweep struct {
	at  time.Time
	err error
	// tried has the runners that had ended by then.
	tried []ci.RunID
}

func (k *keeper) sweepOf(scope ci.RunnerScope) *sweep { return cmp.Or(k.sweeps[scope], &sweep{}) }

// sweep removes the registrations that have no live run, and then forgets the runners that have ended.
func (k *keeper) sweep(ctx context.Context) error {
	s := k.snapshot()
	scopes := s.scopes()
	maps.DeleteFunc(k.sweeps, func(scope ci.RunnerScope, _ *sweep) bool { return !slices.Contains(scopes, scope) })
	for _, scope := range scopes {
		ended, last := k.settled(s, scope), k.sweepOf(scope)
		interval := sweepInterval
		if len(ended) > 0 || last.err != nil {
			interval = retrySweepInterval
		}
		hasNew := slices.ContainsFunc(ended, func(id ci.RunID) bool { return !slices.Contains(last.tried, id) })
		if time.Since(last.at) < interval && !hasNew && !k.hasStaleWebhook(s, scope) {
			continue
		}
		next := &sweep{at: time.Now(), tried: ended}
		k.sweeps[scope] = next
		var outcomes map[ci.RunID]outcome
		outcomes, next.err = k.removeOrphans(ctx, scope, ended)
		for _, id := range ended {
			unknown := next.err != nil || outcomes[id] == kept
			if unknown && time.Since(k.runners[id].endedAt) < abandonAfter {
				continue
			}
			k.judge(s, state.ForgeRunnerOf(s.view, id), outcomes[id])
			err := k.propose(ctx, &state.ForgetRunner{Run: id})
			if err != nil {
				return err
			}
		}
		for _, l := range s.labels {
			if l.Key.Scope == scope {
				k.history(s, l.Key).webhookErr = k.repairWebhook(ctx, l)
			}
		}
	}
	return nil
}

// hasStaleWebhook reports whether a scope has a webhook whose repair has not been tried.
func (k *keeper) hasStaleWebhook(s snapshot, scope ci.RunnerScope) bool {
	return slices.ContainsFunc(s.labels, func(l *ci.ServedLabel) bool {
		return l.Key.Scope == scope && l.WebhookStale && k.history(s, l.Key).webhookErr == nil
	})
}

// settled returns the runners of a scope that have ended, and whose jobs the leader no longer looks for.
func (k *keeper) settled(s snapshot, scope ci.RunnerScope) (ids []ci.RunID) {
	for _, r := range s.runners {
		t := k.runners[r.Run]
		if r.Key.Scope == scope && t != nil && t.settled {
			ids = append(ids, r.Run)
		}
	}
	return ids
}

// outcome is what a sweep has found of a runner's registration.
type outcome int

const (
	absent  outcome = iota // the forge removes a registration after its job
	removed                // it has had no job
	kept                   // the forge has not noticed yet that its job has lost the runner
)

// removeOrphans removes this cluster's registrations whose run is unknown or among ended, or has another registration.
func (k *keeper) removeOrphans(ctx context.Context, scope ci.RunnerScope, ended []ci.RunID) (map[ci.RunID]outcome, error) {
	registered, err := k.host.Runners(ctx, scope)
	if err != nil {
		return nil, fmt.Errorf("cannot list the runners of %s: %w", scope, err)
	}
	v := k.cfg.Store.View() // after the list, so that it has the run of each registration
	outcomes := map[ci.RunID]outcome{}
	for _, registration := range registered {
		name, ours := strings.CutPrefix(registration.Name, namePrefix(v))
		id := ci.RunID(name)
		r := state.ForgeRunnerOf(v, id)
		mayBeInUse := r != nil && !slices.Contains(ended, id) && (r.Registration == 0 || r.Registration == registration.ID)
		if !ours || mayBeInUse {
			continue
		}
		err = k.host.RemoveRunner(ctx, scope, registration.ID)
		switch {
		case errors.Is(err, forge.ErrBusy):
			outcomes[id] = kept
		case err != nil:
			return nil, fmt.Errorf("cannot remove runner %s: %w", registration.Name, err)
		default:
			outcomes[id] = max(outcomes[id], removed)
		}
	}
	return outcomes, nil
}

// judge counts a runner that has ended without a job against its label. A label whose runners cannot work would
// otherwise start them in a loop. Exit codes say nothing, because GitHub's runner exits with 0 after most errors.
func (k *keeper) judge(s snapshot, r *state.ForgeRunner, registration outcome) {
	run, h := s.view.Run(r.Run), k.history(s, r.Key)
	if run == nil || run.ForgeJob != nil {
		return
	}
	tookJob := r.Registration != 0 && registration != removed
	switch {
	case run.Cancel != nil && run.Cancel.Reason != ci.ReasonInfra:
		return
	case run.Cancel == nil && tookJob:
		h.failures = 0
		return
	}
	h.failed = r.Run
	h.failure = cmp.Or(cmp.Or(run.Cancel, &ci.CancelRequest{}).Note, run.Steps[0].Message, run.Message, "the runner program exited")
	if r.Run > h.newest || h.failures == 0 {
		h.failures++
		h.failedAt, h.newest = time.Now(), s.runners[len(s.runners)-1].Run
	}
}
