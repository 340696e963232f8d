package toolstore

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

const evictedSuffix = ".evicted"

// ErrInUse is the error for evicting a scope that a session has open.
var ErrInUse = errors.New("a step uses the tool cache")

// Host lists and deletes the scopes in a store's directory, also while another process has sessions there.
type Host struct{ Dir string }

// Copy is a scope on the host.
type Copy struct {
	orders.CacheCopy
	Tenant     ci.TenantID
	generation int64
}

func (c Copy) outdatedBy(removals []ci.CacheRemoval) bool {
	return c.generation < caches.Generation(caches.Reaching(removals, c.Repo.ID), c.Key, c.Trust)
}

// Copies returns all scopes, without their sizes. A leftover has only an ID.
func (h Host) Copies() (all []Copy) {
	dirs, _ := os.ReadDir(h.Dir) // none before the first session
	for _, d := range dirs {
		c := Copy{CacheCopy: orders.CacheCopy{ID: d.Name()}}
		path := filepath.Join(h.Dir, c.ID, labelFile)
		var l label
		data, _ := os.ReadFile(path) // Unmarshal then fails
		info, err := os.Stat(path)
		err = errors.Join(err, json.Unmarshal(data, &l))
		if err == nil && filepath.Ext(c.ID) != evictedSuffix {
			c = Copy{orders.CacheCopy{ID: c.ID, Key: caches.ToolKey(l.Tool), Trust: l.Trust, Scope: l.Owner, Repo: l.Repo, Used: info.ModTime()}, l.Tenant, l.Generation}
		}
		lock, err := lockDir(filepath.Join(h.Dir, c.ID), unix.LOCK_EX|unix.LOCK_NB)
		if err == nil {
			_ = lock.Close()
		}
		c.InUse = errors.Is(err, unix.EWOULDBLOCK)
		all = append(all, c)
	}
	return all
}

// Size returns the disk space of a scope's entries.
func (h Host) Size(id string) (bytes int64) {
	eachFile(filepath.Join(h.Dir, id, entriesDir), func(_ string, stat *unix.Stat_t) { bytes += stat.Blocks * 512 })
	return bytes
}

// List returns the scopes that a query matches, except empty and removed ones.
func (h Host) List(q orders.CacheQuery) (matches []orders.CacheCopy) {
	for _, c := range h.Copies() {
		if c.Tenant != q.Tenant || !caches.Covers(q.Match, c.Key, c.Trust) || c.outdatedBy(q.Removals) {
			continue
		}
		c.Bytes = new(h.Size(c.ID))
		if *c.Bytes > 0 {
			matches = append(matches, c.CacheCopy)
		}
	}
	return matches
}

// Remove deletes the scopes that a tenant's removals have outdated. It leaves those in use to Trim.
func (h Host) Remove(tenant ci.TenantID, removals []ci.CacheRemoval) error {
	var errs []error
	for _, c := range h.Copies() {
		if c.Tenant != tenant || !c.outdatedBy(removals) {
			continue
		}
		err := h.Evict(c.ID)
		if errors.Is(err, ErrInUse) {
			err = os.Remove(filepath.Join(h.Dir, c.ID, labelFile)) // it becomes a leftover
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// Evict deletes a scope, or returns ErrInUse.
func (h Host) Evict(id string) error {
	dir := filepath.Join(h.Dir, id)
	if filepath.Ext(id) == evictedSuffix {
		return os.RemoveAll(dir)
	}
	lock, err := lockDir(dir, unix.LOCK_EX|unix.LOCK_NB)
	switch {
	case errors.Is(err, unix.EWOULDBLOCK):
		return ErrInUse
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	}
	trash := dir + time.Now().Format("-150405.000000") + evictedSuffix
	err = os.Rename(dir, trash)
	_ = lock.Close()
	return errors.Join(err, os.RemoveAll(trash))
}
