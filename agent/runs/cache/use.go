package cache

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/slipway-ci/slipway/agent/runs/versionstore"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

// use is one attempt's use of one volume. The attempt calls its methods one after another.
type use struct {
	*handle
	started
	req      Request
	spec     ci.CacheSpec
	remote   remote
	prepared chan struct{}
	unlock   func()
	ended    bool
}

func newUse(h *handle, req Request, spec ci.CacheSpec) *use {
	scope := scopeOf(req, spec)
	r := remote{
		Access: caches.Access{Tenant: req.Tenant, Run: req.Run, Trust: req.Trust, Seed: req.Seed, Root: req.Root},
		bucket: h.m.cfg.Bucket, scope: scope, key: spec.Key, generation: generationOf(req, scope, spec.Key),
	}
	if req.Inheritance != nil {
		r.Run = req.Inheritance.Run
	}
	result := ci.CacheResult{Path: spec.Path, Key: spec.Key, Scope: r.scopeID(), Name: r.name(), Generation: r.generation}
	return &use{
		handle: h, started: started{Attempt: req.Attempt, Result: result},
		req: req, spec: spec, remote: r, prepared: make(chan struct{}), unlock: func() {},
	}
}

func (u *use) hasArchive() bool { return u.spec.Remote && u.remote.bucket != nil }

func (u *use) inheritance() ci.Inheritance {
	if u.req.Inheritance == nil {
		return ci.Inheritance{}
	}
	return *u.req.Inheritance
}

func (u *use) writers() (ids []string) {
	for _, id := range u.inheritance().Writers {
		ids = append(ids, string(id))
	}
	return ids
}

// warn also shows the text on the pages of the step and the run.
func (u *use) warn(tell func(string), text string) {
	u.Result.Warning = text
	tell(fmt.Sprintf("warning: cache %q: %s", u.spec.Key, text))
}

// lock waits for an exclusive cache.
func (u *use) lock(ctx context.Context, tell func(string)) (err error) {
	if u.spec.Mode != ci.CacheExclusive || u.req.Scratch {
		return nil
	}
	var free bool
	u.unlock, free = u.m.gates.try(u.dir)
	if free {
		return nil
	}
	tell(fmt.Sprintf("waiting for the cache %q, which another step uses exclusively", u.spec.Key))
	u.unlock, err = u.m.gates.enter(ctx, u.dir)
	return err
}

// openVolume creates the volume, or discards what no step may get from it. It reports whether it was damaged.
func (u *use) openVolume() (damaged bool, _ error) {
	m := u.m
	m.mu.Lock()
	defer m.mu.Unlock()
	now := m.cfg.Now()
	rec, err := readRecord(u.dir)
	if lacksRecord(err) {
		damaged = os.Remove(u.path(recordName)) == nil || len(copiesIn(u.dir)) > 0
		_ = os.Remove(u.dir) // it may be a file
		err = errors.Join(os.MkdirAll(u.dir, 0o755), os.RemoveAll(u.path(storeName)))
		rec = record{
			Tenant: u.req.Tenant, Scope: u.remote.scope, Key: u.spec.Key, Generation: u.remote.generation,
			Created: now, Used: now, Versions: map[string]version{},
		}
	}
	if err != nil {
		return false, err
	}
	u.recover(&rec)
	if u.spec.TTL > 0 && now.Sub(rec.Used) > u.spec.TTL && len(rec.Uses) == 0 {
		rec.reset()
	}
	missing := rec.Shared.Name != "" && !slices.Contains(copiesIn(u.dir), rec.Shared.Name)
	neverPassed := !rec.Passed && !m.isClaimed(u.dir, rec.Shared.Name)
	if missing || neverPassed {
		rec.Shared = sharedCopy{}
	}
	rec.Used = now
	return damaged || missing, writeRecord(u.dir, rec)
}

// recover accounts for a reboot, and for uses that have ended without a trace. The caller holds mu.
func (u *use) recover(rec *record) {
	if rec.BootID != u.m.cfg.BootID && !rec.isReleased() {
		for _, name := range copiesIn(u.dir) {
			_ = os.Remove(u.path(name) + versionstore.IndexSuffix)
		}
		rec.Shared = sharedCopy{}
	}
	rec.BootID = u.m.cfg.BootID
	for _, other := range slices.Clone(rec.Uses) {
		live := slices.ContainsFunc(u.m.uses[other.Attempt], func(o *use) bool { return o.dir == u.dir && o.claimed != "" })
		if !live {
			rec.retire(other.Copy)
			rec.dropUse(other.Attempt)
		}
	}
}

// adopt restores the use from the record. One that is not there ends with a lost version.
func (u *use) adopt() {
	u.adoptReleased()
	u.m.mu.Lock()
	defer u.m.mu.Unlock()
	rec, _ := readRecord(u.dir)
	for _, h := range rec.Holds {
		if h.Attempt == u.Attempt {
			u.Result = h.Result
			u.ended = true
		}
	}
	for _, recorded := range rec.Uses {
		if recorded.Attempt != u.Attempt || rec.BootID != u.m.cfg.BootID {
			continue
		}
		u.started = recorded
		u.claimed = recorded.Copy
		u.ended = false
		if u.spec.Mode == ci.CacheExclusive && !u.req.Scratch {
			u.unlock, _ = u.m.gates.try(u.dir)
		}
	}
}

// abandon ends a use whose step has not started.
func (u *use) abandon() {
	if !u.ended {
		_ = u.update(func(r *record) { r.dropUse(u.Attempt) }) // recover drops it otherwise
	}
}

func (u *use) unmount() {
	u.m.mu.Lock()
	u.claimed = ""
	u.m.mu.Unlock()
	u.unlock()
}

// withAccess repeats an operation on a working copy after taking over the files of a container's user.
func (m *Manager) withAccess(ctx context.Context, path string, operation func() error) error {
	err := operation()
	if !errors.Is(err, fs.ErrPermission) || m.cfg.TakeOver == nil {
		return err
	}
	err = m.cfg.TakeOver(ctx, path)
	if err != nil {
		return err
	}
	// A new change time makes the runtime open the files again for the next step's user.
	err = os.Chmod(path, 0o777)
	if err != nil {
		return err
	}
	return operation()
}
