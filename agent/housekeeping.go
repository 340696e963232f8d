package agent

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/agent/base/rmtree"
	"github.com/slipway-ci/slipway/agent/fleet/disk"
	"github.com/slipway-ci/slipway/agent/runs/cache"
	"github.com/slipway-ci/slipway/agent/runs/checkout"
	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/supervisor"
	"github.com/slipway-ci/slipway/shared/base/dirsize"
	"github.com/slipway-ci/slipway/shared/ci"
)

// DiskMarks are the disk usage thresholds. Zero fields use the defaults of agent/fleet/disk.
type DiskMarks = disk.Marks

// Names of the locations whose disks are monitored.
const (
	placeAgent  = "agent"
	placeDocker = "docker"
	placeImages = "docker images"
)

// newDiskKeeper creates the disk space manager. The supervisor does not exist yet, so callbacks read a.sup
// when they run.
func (a *agent) newDiskKeeper(work *checkout.Manager, caches *cache.Manager) (*disk.Keeper, error) {
	places := []disk.Place{{Name: placeAgent, Path: a.cfg.Dir}}
	owners := []disk.Owner{cacheOwner{caches, a.transfers}, treeOwner{work}, attemptOwner{a}, toolCacheOwner{a.toolCaches()}, inputCopyOwner{a.inputCopies}}
	if root := a.runtimes.root; root != "" {
		places = append(places, disk.Place{Name: placeDocker, Path: root})
	}
	imagePlace := placeDocker
	if images := a.runtimes.images; images != "" {
		imagePlace = placeImages
		places = append(places, disk.Place{Name: placeImages, Path: images})
	}
	if rt := a.runtimes.engine; rt != nil {
		owners = append(owners, hostImageOwner{engineOwner{rt, imagePlace}, a.images})
	}
	if a.engines != nil {
		owners = append(owners, privateImageOwner{a.engines, a.images})
	}
	return disk.New(disk.Config{
		Dir: a.cfg.Dir, Places: places, Owners: owners, Marks: a.cfg.Disk, Log: a.cfg.Log,
		Changed: func() {
			if a.sup != nil { // nil during startup, before registration
				a.sup.Nudge()
			}
		},
	})
}

// rootHelperTimeout limits a helper container that changes files as root on the agent's behalf.
const rootHelperTimeout = time.Minute

// removeAll returns a function that deletes a directory used by steps. A non-root agent uses a helper
// container to delete files that containers created as root. The function still works after ctx ends.
func (a *agent) removeAll(ctx context.Context) func(path string) error {
	return func(path string) error {
		err := rmtree.RemoveAll(path)
		if !errors.Is(err, fs.ErrPermission) || a.runtimes.engine == nil {
			return err
		}
		callCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), rootHelperTimeout)
		defer cancel()
		return a.runtimes.engine.Delete(callCtx, path)
	}
}

// takeOwnership uses a helper container to make the agent the owner of dirs, if it cannot write to one or
// steps left unreadable files there.
func (a *agent) takeOwnership(ctx context.Context, dirs ...string) error {
	lacksAccess := func(dir string) bool {
		err := unix.Faccessat(unix.AT_FDCWD, dir, unix.W_OK, unix.AT_EACCESS)
		return errors.Is(err, fs.ErrPermission) || hasUnreadable(dir)
	}
	if a.runtimes.engine == nil || !slices.ContainsFunc(dirs, lacksAccess) {
		return nil
	}
	return a.becomeOwner(ctx, dirs...)
}

func (a *agent) becomeOwner(ctx context.Context, dirs ...string) error {
	if a.runtimes.engine == nil {
		return nil
	}
	return a.runtimes.watch.withRetry(ctx, nil, func() error {
		callCtx, cancel := context.WithTimeout(ctx, rootHelperTimeout)
		defer cancel()
		return a.runtimes.engine.Give(callCtx, dirs...)
	})
}

// hasUnreadable reports whether dir contains anything that the agent lacks permission to read.
func hasUnreadable(dir string) bool {
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			err = unix.Faccessat(unix.AT_FDCWD, path, unix.R_OK, unix.AT_EACCESS|unix.AT_SYMLINK_NOFOLLOW)
		}
		if errors.Is(err, fs.ErrPermission) {
			return err
		}
		return nil // other errors surface when the file is read
	})
	return err != nil
}

// cacheOwner implements disk.Owner for cache volumes.
type cacheOwner struct {
	m         *cache.Manager
	transfers *cacheTransfers
}

// evictionUploadTime limits how long an eviction waits for the upload of versions that steps still need.
const evictionUploadTime = time.Minute

func (o cacheOwner) Items(context.Context) ([]disk.Item, error) {
	all, err := o.m.Volumes()
	items := make([]disk.Item, 0, len(all))
	for _, v := range all {
		versions := disk.Item{Kind: disk.Cache, ID: v.ID, Name: string(v.Tenant) + "/" + v.Key, Place: placeAgent, Used: v.Used}
		copies := versions
		versions.Bytes = v.Bytes - v.IdleBytes
		versions.InUse = v.InUse
		versions.Only = v.Held
		items = append(items, versions)
		if v.IdleBytes > 0 {
			copies.Name += " (idle copies)"
			copies.Bytes = v.IdleBytes
			copies.Spare = true
			items = append(items, copies)
		}
	}
	return items, err
}

func (o cacheOwner) Evict(ctx context.Context, i disk.Item) error {
	if i.Spare {
		return o.m.Trim(i.ID)
	}
	ctx, cancel := context.WithTimeout(ctx, evictionUploadTime)
	defer cancel()
	o.transfers.settle(ctx, true, i.ID)
	return translateInUse(o.m.Evict(i.ID), cache.ErrInUse)
}

// treeOwner implements disk.Owner for mirrors and workspaces.
type treeOwner struct{ m *checkout.Manager }

func (o treeOwner) Items(context.Context) ([]disk.Item, error) {
	all, err := o.m.Trees()
	items := make([]disk.Item, 0, len(all))
	for _, t := range all {
		i := disk.Item{ID: t.ID, Name: t.Name, Place: placeAgent, Bytes: t.Bytes, Used: t.Used, InUse: t.InUse}
		switch {
		case t.Mirror:
			i.Kind = disk.Mirror
		case t.InUse:
			i.Kind = disk.Workspace
		default: // partly created, partly deleted, or never released
			i.Kind = disk.Leftover
		}
		items = append(items, i)
	}
	return items, err
}

func (o treeOwner) Evict(_ context.Context, i disk.Item) error {
	return translateInUse(o.m.Evict(i.ID), checkout.ErrInUse)
}

// engineOwner implements disk.Owner for the Docker engine's images and build cache.
type engineOwner struct {
	r     runtime.Reclaimer
	place string // name of the location that stores them
}

var engineKinds = map[runtime.KeptKind]disk.Kind{
	runtime.KeptImage: disk.Image, runtime.KeptDangling: disk.Dangling, runtime.KeptBuild: disk.BuildCache,
}

func (o engineOwner) Items(ctx context.Context) ([]disk.Item, error) {
	all, err := o.r.Usage(ctx)
	items := make([]disk.Item, 0, len(all))
	for _, k := range all {
		items = append(items, disk.Item{
			Kind: engineKinds[k.Kind], ID: k.ID, Name: k.Name, Place: o.place, Bytes: k.Bytes, Used: k.Used, InUse: k.InUse, Foreign: k.Foreign, Only: k.Only,
		})
	}
	return items, err
}

func (o engineOwner) Evict(ctx context.Context, i disk.Item) error {
	for kept, kind := range engineKinds {
		if kind == i.Kind {
			return translateInUse(o.r.Reclaim(ctx, runtime.Kept{Kind: kept, ID: i.ID, Name: i.Name}), runtime.ErrInUse)
		}
	}
	return ci.Errorf(ci.Internal, "the engine keeps no %s", i.Kind)
}

// attemptOwner implements disk.Owner for attempt directories, which hold logs, reports and the state of
// process steps.
type attemptOwner struct{ a *agent }

func (o attemptOwner) Items(context.Context) ([]disk.Item, error) {
	var items []disk.Item
	var errs []error
	for _, pattern := range []string{"attempts/*", "process/*"} {
		found, err := filepath.Glob(filepath.Join(o.a.cfg.Dir, pattern))
		errs = append(errs, err)
		for _, dir := range found {
			info, err := os.Lstat(dir)
			if err != nil {
				continue // deleted concurrently
			}
			bytes, err := dirsize.Of(dir)
			errs = append(errs, err)
			i := disk.Item{
				Kind: disk.Log, ID: filepath.Join(filepath.Dir(pattern), filepath.Base(dir)), Name: filepath.Base(dir), Place: placeAgent,
				Bytes: bytes, Used: info.ModTime(), InUse: o.a.sup.Knows(ci.AttemptID(filepath.Base(dir))),
			}
			if !i.InUse {
				i.Kind = disk.Leftover
			}
			items = append(items, i)
		}
	}
	return items, errors.Join(errs...)
}

// Evict deletes the directory of a finished attempt. This cannot race with a new attempt, because IDs are
// never reused.
func (o attemptOwner) Evict(ctx context.Context, i disk.Item) error {
	if o.a.sup.Knows(ci.AttemptID(filepath.Base(i.ID))) {
		return disk.ErrInUse
	}
	err := o.a.removeAll(ctx)(filepath.Join(o.a.cfg.Dir, i.ID))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// translateInUse maps an owner's own "in use" error to disk.ErrInUse.
func translateInUse(err, ownerErr error) error {
	if errors.Is(err, ownerErr) {
		return disk.ErrInUse
	}
	return err
}

var _ supervisor.Disk = (*disk.Keeper)(nil)
