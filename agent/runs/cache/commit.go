package cache

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/slipway-ci/slipway/agent/runs/versionstore"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

// end commits the use once, and returns what it has left. If ctx is canceled first, the next agent process can commit it.
func (u *use) end(ctx context.Context, how caches.Ending, tell func(string)) ci.CacheResult {
	if u.ended {
		return u.Result
	}
	if !u.spec.OwnCopy() {
		leave, _ := u.m.gates.enter(ctx, u.dir+" commit") // after an error, storing fails too
		defer leave()
	}
	var stored *commit
	var err error
	wanted := how == caches.Passed || (how == caches.Failed && u.inheritance().Followed)
	if wanted && !u.req.Scratch {
		stored, err = u.storeCopy(ctx, how)
	}
	spoiled := u.spoils(ctx, how)
	if errors.Is(ctx.Err(), context.Canceled) {
		return u.Result
	}
	u.ended = true
	u.dropIfDamaged(err)
	if err != nil {
		u.lose(err, tell)
	}
	err = u.update(func(r *record) { u.recordEnd(r, stored, how, spoiled) })
	switch {
	case stored == nil:
	case err != nil:
		u.lose(err, tell)
	case stored.oversized():
		tell(fmt.Sprintf("warning: the cache %q is not kept for later runs: it is larger than %s", u.spec.Key, ci.Size(u.spec.MaxSize)))
	}
	return u.Result
}

func (u *use) storeCopy(ctx context.Context, how caches.Ending) (*commit, error) {
	rec, err := u.read()
	if err != nil {
		return nil, err
	}
	if u.Copy == "" {
		return nil, errors.New("the agent has lost its record of the working copy")
	}
	change := versionstore.Change{
		Copy: u.path(u.Copy), Base: u.Base, Writer: string(u.Attempt), Earlier: u.writers(), OthersSince: rec.othersSince(&u.started),
		Workspaces: u.Workspaces, AnyOwner: isWorkspace(u.spec),
	}
	if rec.Shared.Name == u.Copy {
		change.Base = cmp.Or(rec.Shared.Version, u.Base)
	}
	if !rec.has(change.Base) {
		change.Base = versionstore.Empty
	}
	c := &commit{
		started: u.started, origin: originOf(u.req.Step, u.req.Run, u.m.cfg.Host), run: u.req.Run, spec: u.spec, passed: how == caches.Passed,
	}
	if isWorkspace(u.spec) {
		err = u.commitWorkspace(ctx, change, c)
	} else {
		c.stored, err = u.commitCopy(ctx, change)
	}
	if err != nil {
		return nil, err
	}
	return c, nil
}

// commitCopy takes over the files of a container's user if necessary, but not from a running step.
func (h *handle) commitCopy(ctx context.Context, change versionstore.Change) (stored versionstore.Committed, err error) {
	operation := func() error {
		return h.write(func() (string, error) {
			stored, err = h.store().Commit(ctx, change)
			return stored.ID, err
		})
	}
	if change.OthersSince != versionstore.Never {
		err = operation()
	} else {
		err = h.m.withAccess(ctx, change.Copy, operation)
	}
	return stored, err
}

// spoils reports whether no further step may join the use's copy. The downloads of a step that has only
// failed stay on their host, but must not reach an archive.
func (u *use) spoils(ctx context.Context, how caches.Ending) bool {
	distrusted := how == caches.Killed || (how == caches.Failed && u.spec.Remote)
	if !distrusted || u.Copy == "" {
		return false
	}
	return u.spec.OwnCopy() || versionstore.ChangedSince(ctx, u.path(u.Copy), u.Since)
}

func (u *use) lose(cause error, tell func(string)) {
	u.Result.Version = ""
	u.Result.Lost = "it could not store them: " + cause.Error()
	u.Result.Replaces = true
	if !u.spec.OwnCopy() && !u.spec.Remote { // the next steps still get the host's copy
		u.m.cfg.Log.Info("cannot store a version of a shared cache", "directory", u.dir, "error", cause)
		return
	}
	u.warn(tell, "cannot store what the step has left: "+cause.Error())
}

// recordEnd takes nil if nothing was stored.
func (u *use) recordEnd(r *record, stored *commit, how caches.Ending, spoiled bool) {
	r.Used = u.m.cfg.Now()
	r.Passed = r.Passed || (how == caches.Passed && !u.req.Scratch)
	r.dropUse(u.Attempt)
	if spoiled {
		r.retire(u.Copy)
	}
	if stored != nil {
		u.Result = r.apply(stored)
	}
	if u.req.Inheritance != nil && u.Result.Version != "" {
		r.Holds = append(r.Holds, hold{
			Producer: caches.Producer{Run: u.req.Run, Step: u.req.Step}, Attempt: u.Attempt, Result: u.Result, At: r.Used,
			Shared: !u.spec.OwnCopy(), Remote: u.spec.Remote,
		})
		if u.keepsForLaterRuns(how) {
			later := r.Holds[len(r.Holds)-1]
			later.Later = true
			r.Holds = append(r.Holds, later)
		}
	}
}
