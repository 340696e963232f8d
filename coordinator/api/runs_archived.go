package api

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Archive reads the finished runs and audit entries that were moved from the state to the bucket.
type Archive interface {
	// Run returns an archived run, or ci.NotFound.
	Run(ctx context.Context, t ci.TenantID, run ci.RunID) (*ci.Run, error)
	// Runs lists runs, newest first. If rest is set, the search is incomplete and the next call should resume there.
	Runs(ctx context.Context, q ArchiveQuery) (found []*ci.Run, rest ci.RunID, err error)
	// AuditDesc calls fn for each entry before a key, newest first, until it returns false. If rest is not zero, the
	// next call should resume there.
	AuditDesc(ctx context.Context, epoch uint64, before state.AuditKey, fn func(state.AuditKey, *ci.AuditEntry) bool) (rest state.AuditKey, err error)
}

// ArchiveQuery says which archived runs to list.
type ArchiveQuery struct {
	Tenants map[ci.TenantID]state.Span // the tenants to search, with the ID range of their archived runs
	Before  ci.RunID                   // only older ones; empty for all
	After   ci.RunID                   // only newer ones; empty for all
	Want    func(*ci.Run) bool
	// Want must refuse a run that lacks one of Labels, or matches none of Filters. They spare reading its record.
	Filters []state.RunFilter
	Labels  map[string]string
	Limit   int
}

// archived returns an archived run by its full ID, or nil. It reads the bucket only for tenants whose ID range
// includes the run.
func (a *API) archived(ctx context.Context, v *state.View, run ci.RunID) (*ci.Run, error) {
	if !id.Valid(string(run)) {
		return nil, nil
	}
	who := a.cfg.Caller(ctx)
	var found atomic.Pointer[ci.Run]
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(tenantConcurrency)
	for _, t := range v.Tenants() {
		span, any := v.Archived(t.ID)
		if !any || run < span.Oldest || run > span.Newest || !who.knows(t.ID) {
			continue
		}
		g.Go(func() error {
			r, err := a.cfg.Archive.Run(ctx, t.ID, run)
			if err == nil {
				found.Store(r)
			} else if ci.KindOf(err) == ci.NotFound {
				err = nil
			}
			return err
		})
	}
	err := g.Wait()
	if r := found.Load(); r != nil {
		return r, nil
	}
	return nil, err
}

// tenantConcurrency is how many tenants' archives are searched concurrently for a run.
const tenantConcurrency = 32

// reloadRun returns the latest version of r. A finished run that is not in the state is returned unchanged, because
// an archived run cannot change until it is unarchived.
func (a *API) reloadRun(ctx context.Context, r *ci.Run) (*ci.Run, error) {
	v := a.cfg.Store.View()
	now := v.Run(r.ID)
	if now == nil && r.State.Terminal() {
		return r, nil
	}
	if now == nil { // it finished and was archived since the caller read it
		var err error
		if now, err = a.archived(ctx, v, r.ID); err != nil {
			return nil, err
		}
	}
	if now == nil {
		return nil, ci.FieldErrorf(ci.NotFound, "run", "run %s is gone", r.ID)
	}
	return now, nil
}

// maxUnarchiveTries limits the tries of an op on a run that is concurrently archived again.
const maxUnarchiveTries = 3

// proposeOn commits a caller's op on a run. An archived run is first unarchived in the same proposal, so that the op
// finds it in the state.
func (a *API) proposeOn(ctx context.Context, key string, r *ci.Run, op state.Op) error {
	actor := a.cfg.Caller(ctx).Actor
	last, err := command(key, actor, op)
	if err != nil {
		return err
	}
	for tries := 1; ; tries++ {
		var cmds []state.Command
		if a.cfg.Store.View().Run(r.ID) == nil {
			back, err := state.ReturnRun(r)
			if err != nil {
				return err
			}
			for _, op := range back {
				cmds = append(cmds, state.Command{Actor: actor, Op: op})
			}
		}
		errs := a.cfg.Proposer.ProposeAll(ctx, append(cmds, last))
		v := a.cfg.Store.View()
		if err := errs[len(errs)-1]; err == nil || v.Run(r.ID) != nil {
			return err
		}
		// The run was archived after the check above, r is outdated, or the run cannot be unarchived.
		why := errs[slices.IndexFunc(errs, func(err error) bool { return err != nil })]
		if k := ci.KindOf(why); tries == maxUnarchiveTries || k != ci.NotFound && k != ci.Conflict {
			return why
		}
		now, err := a.archived(ctx, v, r.ID)
		if err != nil || now == nil {
			return errors.Join(why, err)
		}
		r = now
	}
}
