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

	"github.com/slipway-ci/slipway/agent/cache"
	"github.com/slipway-ci/slipway/agent/checkout"
	"github.com/slipway-ci/slipway/agent/disk"
	"github.com/slipway-ci/slipway/agent/runtime"
	"github.com/slipway-ci/slipway/agent/supervisor"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/dirsize"
	"github.com/slipway-ci/slipway/shared/rmtree"
)

// DiskMarks say from how full a disk on something is done; zero fields get the
// defaults of agent/disk.
type DiskMarks = disk.Marks

// The places whose disks count.
const (
	placeAgent  = "agent"
	placeDocker = "docker"
	placeImages = "docker images"
)

// housekeeping makes the keeper of the agent's disks. The supervisor is made
// after it: what needs one looks it up.
func (a *agent) housekeeping(work *checkout.Manager, caches *cache.Manager) (*disk.Keeper, error) {
	places := []disk.Place{{Name: placeAgent, Path: a.cfg.Dir}}
	owners := []disk.Owner{cacheOwner{caches}, treeOwner{work}, attemptOwner{a}}
	if root := a.runtimes.root; root != "" {
		places = append(places, disk.Place{Name: placeDocker, Path: root})
	}
	keeps := placeDocker
	if images := a.runtimes.images; images != "" {
		keeps = placeImages
		places = append(places, disk.Place{Name: placeImages, Path: images})
	}
	if rt := a.runtimes.engine; rt != nil {
		owners = append(owners, engineOwner{rt, keeps})
	}
	if a.engines != nil {
		owners = append(owners, a.engines)
	}
	return disk.New(disk.Config{
		Dir: a.cfg.Dir, Places: places, Owners: owners, Marks: a.cfg.Disk, Log: a.cfg.Log,
		Changed: func() {
			if a.sup != nil { // else it has not even registered
				a.sup.Nudge()
			}
		},
	})
}

// asRootWithin bounds how long a container may take for what its agent may not do.
const asRootWithin = time.Minute

// removeAll returns what deletes a folder in which steps have worked. What containers have
// left there as root, an agent of another user has a container delete, also when it ends.
func (a *agent) removeAll(ctx context.Context) func(path string) error {
	return func(path string) error {
		err := rmtree.RemoveAll(path)
		if !errors.Is(err, fs.ErrPermission) || a.runtimes.engine == nil {
			return err
		}
		within, cancel := context.WithTimeout(context.WithoutCancel(ctx), asRootWithin)
		defer cancel()
		return a.runtimes.engine.Delete(within, path)
	}
}

// takeOver has a container give the agent folders in which steps have left what it cannot read.
func (a *agent) takeOver(ctx context.Context, dirs ...string) error {
	if a.runtimes.engine == nil || !slices.ContainsFunc(dirs, closed) {
		return nil
	}
	return a.runtimes.watch.through(ctx, nil, func() error {
		within, cancel := context.WithTimeout(ctx, asRootWithin)
		defer cancel()
		return a.runtimes.engine.Give(within, dirs...)
	})
}

// closed reports whether there is anything in a folder that the agent cannot read.
func closed(dir string) bool {
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			err = unix.Faccessat(unix.AT_FDCWD, path, unix.R_OK, unix.AT_EACCESS|unix.AT_SYMLINK_NOFOLLOW)
		}
		if errors.Is(err, fs.ErrPermission) {
			return err
		}
		return nil // what is no question of rights shows where it is read
	})
	return err != nil
}

// cacheOwner is disk.Owner of cache volumes.
type cacheOwner struct{ m *cache.Manager }

func (o cacheOwner) Items(context.Context) ([]disk.Item, error) {
	all, err := o.m.Volumes()
	items := make([]disk.Item, 0, len(all))
	for _, v := range all {
		items = append(items, disk.Item{
			Kind: disk.Cache, ID: v.ID, Name: string(v.Tenant) + "/" + v.Key, Place: placeAgent, Bytes: v.Bytes, Used: v.Used, InUse: v.InUse,
		})
	}
	return items, err
}

func (o cacheOwner) Evict(_ context.Context, i disk.Item) error {
	return inUse(o.m.Evict(i.ID), cache.ErrInUse)
}

// treeOwner is disk.Owner of mirrors and workspaces.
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
		default: // half made, half deleted, or not given back
			i.Kind = disk.Leftover
		}
		items = append(items, i)
	}
	return items, err
}

func (o treeOwner) Evict(_ context.Context, i disk.Item) error {
	return inUse(o.m.Evict(i.ID), checkout.ErrInUse)
}

// engineOwner is disk.Owner of what the engine keeps.
type engineOwner struct {
	r     runtime.Reclaimer
	place string // that it keeps them in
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
			return inUse(o.r.Reclaim(ctx, runtime.Kept{Kind: kept, ID: i.ID, Name: i.Name}), runtime.ErrInUse)
		}
	}
	return ci.Errorf(ci.Internal, "the engine keeps no %s", i.Kind)
}

// attemptOwner is disk.Owner of the folders of attempts: their logs and reports,
// and what processes of theirs keep.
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
				continue // it went just now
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

// Evict deletes the folder of an attempt that is over; ids are never used twice.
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

// inUse translates an owner's word for it.
func inUse(err, theirs error) error {
	if errors.Is(err, theirs) {
		return disk.ErrInUse
	}
	return err
}

var _ supervisor.Disk = (*disk.Keeper)(nil)
