package api

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/id"
)

// Archive has the finished runs and audit entries that the state keeps no more.
type Archive interface {
	// Run returns a run as it left the state, or ci.NotFound.
	Run(ctx context.Context, t ci.TenantID, run ci.RunID) (*ci.Run, error)
	// Runs lists runs, the newest first. With a rest it has not looked at all: the next
	// call goes on from there.
	Runs(ctx context.Context, q ArchiveQuery) (found []*ci.Run, rest ci.RunID, err error)
	// AuditDesc calls fn for each entry before a key, from the newest, until it returns
	// false. A rest other than zero is as that of Runs.
	AuditDesc(ctx context.Context, epoch uint64, before state.AuditKey, fn func(state.AuditKey, *ci.AuditEntry) bool) (rest state.AuditKey, err error)
}

// ArchiveQuery says which archived runs to list.
type ArchiveQuery struct {
	Tenants map[ci.TenantID]state.Span // whose runs, and between which ids they are
	Before  ci.RunID                   // only older ones; empty for all
	After   ci.RunID                   // only newer ones; empty for all
	Want    func(*ci.Run) bool
	Limit   int
}

// archived returns a run that has left the state, or nil. It takes whole ids, and
// asks the bucket only for runs that may be there.
func (a *API) archived(ctx context.Context, v *state.View, run ci.RunID) (*ci.Run, error) {
	if !id.Valid(string(run)) {
		return nil, nil
	}
	who := a.cfg.Caller(ctx)
	var found atomic.Pointer[ci.Run]
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(tenantsAtOnce)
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

// tenantsAtOnce is in how many tenants' records a run is looked for at a time, by who
// sees all tenants and does not say whose it is.
const tenantsAtOnce = 32

// again returns a run as it is now: that of the state, or, where it has left or never
// was there, the one that the caller has. An archived run changes only once it is back.
func (a *API) again(ctx context.Context, r *ci.Run) (*ci.Run, error) {
	v := a.cfg.Store.View()
	now := v.Run(r.ID)
	if now == nil && r.State.Terminal() {
		return r, nil
	}
	if now == nil { // it has ended and left since the caller looked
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

// maxReturns bounds how often an op is tried on a run that leaves again meanwhile.
const maxReturns = 3

// proposeOn puts a caller's op on a run through the log. An archived run is brought
// back first, in the same breath, so that the op finds it as if it had never left.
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
		// It has left since we looked, or our record is an old one; or it cannot come back.
		why := errs[slices.IndexFunc(errs, func(err error) bool { return err != nil })]
		if k := ci.KindOf(why); tries == maxReturns || k != ci.NotFound && k != ci.Conflict {
			return why
		}
		now, err := a.archived(ctx, v, r.ID)
		if err != nil || now == nil {
			return errors.Join(why, err)
		}
		r = now
	}
}
