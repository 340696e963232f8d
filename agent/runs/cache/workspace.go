package cache

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/transfer"
	"github.com/slipway-ci/slipway/agent/runs/versionstore"
	"github.com/slipway-ci/slipway/agent/runs/workspacefiles"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

// A workspace is a required snapshot that never starts from the newest version. A step gets only the versions that
// its coordinator names.

func isWorkspace(spec ci.CacheSpec) bool { return spec.Scope == ci.WorkspaceCacheScope }

// prepareWorkspace starts the use with the ancestors' files, and with those that return from the earlier run.
func (p *preparer) prepareWorkspace(ctx context.Context) error {
	plan, err := p.req.Inheritance.WorkspacePlan()
	if err != nil {
		return err
	}
	ancestors := slices.DeleteFunc(slices.Clone(p.inheritance().Caches), func(c ci.InheritedCache) bool { return c.Result.Path != p.spec.Path })
	p.prefill = plan.Earlier == nil
	var ids []string
	for _, c := range ancestors {
		producer := p.req
		trust, foreign := plan.Foreign[c.Result.Version]
		if foreign {
			producer = p.at(trust)
		} else if c.Result.Name != p.Result.Name {
			producer.Workflow = cmp.Or(plan.CheckedWorkflow, producer.Workflow)
		}
		err := p.fetchWorkspace(ctx, c, p.remote.Run, producer, transfer.MaxOutage)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			return p.missing(c, err)
		}
		p.include(c)
		ids = append(ids, c.Result.Version)
	}
	id, err := p.merge(ctx, ids)
	if err != nil {
		return err
	}
	earlier := &earlierFiles{preparer: p, from: plan.Earlier, start: id}
	err = p.req.Workspace.UseEarlier(ctx, earlier)
	if err != nil {
		return err
	}
	return p.checkOut(ctx, earlier.start, func(*record) {})
}

// at returns the step's request at its own trust level, or at a higher one.
func (p *preparer) at(trust ci.Trust) Request {
	req := p.req
	if trust != req.Trust {
		req.Trust = trust
		req.Partition = string(trust)
	}
	return req
}

// fetchWorkspace stores a version that a step of some run has left.
func (p *preparer) fetchWorkspace(ctx context.Context, c ci.InheritedCache, run ci.RunID, producer Request, maxOutage time.Duration) error {
	holder := p.remote
	holder.Run = run
	holder.scope = scopeOf(producer, p.spec)
	holder.generation = generationOf(producer, holder.scope, holder.key)
	switch {
	case c.Result.Lost != "":
		return transfer.Lost(c.Result.Lost)
	case c.Result.Generation < holder.generation:
		return transfer.Lost("they have been removed with `slipway cache rm`")
	}
	c.Result.Name = holder.name()
	err := p.storeOnce(ctx, c, func() error { return p.copyFromScope(ctx, holder.scope, c.Result.Version) })
	if err == nil || ctx.Err() != nil {
		return err
	}
	return p.transfer(ctx, holder, c, maxOutage)
}

// copyFromScope stores a version that this host has in another volume.
func (p *preparer) copyFromScope(ctx context.Context, scope, id string) error {
	volumes := p.m.volumes()
	i := slices.IndexFunc(volumes, func(v found) bool { return v.Tenant == p.req.Tenant && v.Scope == scope && v.has(id) })
	if i < 0 {
		return errors.New("this host does not have the version")
	}
	_, err := p.copyFrom(ctx, volumes[i], id)
	return err
}

// earlierFiles implements workspacefiles.Stored.
type earlierFiles struct {
	*preparer
	from  *ci.EarlierWorkspace
	start string // the version that the step starts from
}

func (e *earlierFiles) ReadFile(ctx context.Context, name string) ([]byte, error) {
	err := e.fetchWorkspace(ctx, e.from.Files, e.from.Run, e.at(e.from.Trust), 0)
	if err != nil {
		return nil, fmt.Errorf("they are on %s: %w", e.from.Files.Host, err)
	}
	return e.store().ReadFile(e.from.Files.Result.Version, name)
}

func (e *earlierFiles) Restore(ctx context.Context, selects func(string) bool, before int64) error {
	_, err := e.store().ReadFile(e.start, workspacefiles.UnawareName)
	unaware := !errors.Is(err, fs.ErrNotExist)
	id, err := e.add(func() (version, error) {
		combined, err := e.store().Overlay(ctx, versionstore.Overlay{
			Base: e.start, From: e.from.Files.Result.Version, Writer: string(e.from.Attempt), Selects: selects,
			NewWriter: string(e.Attempt), Before: before, Unaware: unaware,
		})
		return version{Version: combined, Origin: originOf(e.req.Step, e.req.Run, e.m.cfg.Host)}, err
	})
	if err == nil {
		e.start = id
	}
	return err
}

// commitWorkspace stores the copy as that of c.
func (u *use) commitWorkspace(ctx context.Context, change versionstore.Change, c *commit) error {
	err := workspacefiles.CheckLeft(change.Copy)
	if err != nil {
		return err
	}
	c.stored, err = u.commitCopy(ctx, change)
	if err != nil {
		return err
	}
	now := time.Now()
	latest, err := u.store().Latest(c.stored.ID, now.Add(ci.MaxWorkspaceClockWait).UnixNano()) // a later time has been set on purpose
	c.Result.Latest = max(latest, now.UnixNano())
	return err
}

// keepsForLaterRuns reports whether an attempt that has ended may be the start of other runs.
func (u *use) keepsForLaterRuns(how caches.Ending) bool {
	if !isWorkspace(u.spec) || how != caches.Passed {
		return false
	}
	plan, err := u.req.Inheritance.WorkspacePlan()
	return err == nil && plan.Keep // Acquire has returned the error
}
