package cache

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/transfer"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

// refreshAfter is the age at which an unchanged archive is uploaded again. The bucket records
// no reads, and coordinators delete by age.
const refreshAfter = 24 * time.Hour

// refusal is a reason not to upload that is no failure.
type refusal string

func (r refusal) Error() string { return string(r) }

const (
	errRemoved      refusal = "it was removed while the step ran"
	errProvisional  refusal = "another step has failed with it, or may still be writing to it"
	errUnrestored   refusal = "it would replace an archive that this host could not restore"
	errOtherArchive refusal = "it is unchanged, and the bucket has a newer archive"
)

// save brings the key's archive up to date.
func (u *use) save(ctx context.Context, tell func(string)) {
	if !u.hasArchive() || u.req.Scratch {
		return
	}
	err := u.uploadNewest(ctx, tell)
	_, refused := errors.AsType[refusal](err)
	switch {
	case ctx.Err() != nil:
	case refused:
		tell(fmt.Sprintf("cache %q is not saved: %v", u.spec.Key, err))
	case err != nil:
		u.dropIfDamaged(err)
		tell(fmt.Sprintf("warning: cannot save the cache %q to the bucket: %v", u.spec.Key, err))
	}
}

func (u *use) uploadNewest(ctx context.Context, tell func(string)) error {
	leave, err := u.m.gates.enter(ctx, u.dir+" archive") // steps that finish together upload once
	if err != nil {
		return err
	}
	defer leave()
	begun := u.m.cfg.Now()
	rec, err := u.read()
	switch {
	case err != nil:
		return err
	case rec.outdatedBy(u.m.removalsOf(rec.Tenant)):
		return errRemoved
	case u.Result.Provisional:
		return errProvisional
	case rec.Newest == "":
		return nil
	}
	timeout := warmTimeout
	if rec.Unsaved {
		timeout = lookupTimeout
	}
	// This lookup also finds an unavailable bucket sooner than the upload would.
	archive, err := u.remote.stat(ctx, u.remote.archive(), timeout)
	if err != nil {
		return err
	}
	due, err := uploadDue(rec, archive, u.spec.TTL, begun)
	if !due {
		return err
	}
	var replaces *objectstore.Object
	if !rec.Unsaved {
		replaces = &archive
	}
	newest := rec.Versions[rec.Newest]
	etag, err := u.remote.upload(ctx, u.remote.archive(), u.store(), payload{version: newest}, replaces)
	if err != nil {
		return err
	}
	tell(fmt.Sprintf("cache %q saved to the bucket: %s in %.1f s", u.spec.Key, ci.Size(newest.Bytes), u.m.cfg.Now().Sub(begun).Seconds()))
	return u.update(func(r *record) {
		r.ETag = etag
		r.Archived = newest.ID
		r.Unsaved = r.Unsaved && r.Newest != newest.ID
		r.Unrestored = false
	})
}

// uploadDue decides whether the newest version replaces an archive, whose Key is empty if there is none.
func uploadDue(rec record, archive objectstore.Object, ttl time.Duration, now time.Time) (bool, error) {
	other := archive.Key != "" && archive.ETag != rec.ETag
	switch {
	case other && rec.Unrestored:
		return false, errUnrestored
	case rec.Unsaved:
		return true, nil
	case other:
		return false, errOtherArchive
	}
	return now.Sub(archive.ModTime) >= min(refreshAfter, cmp.Or(ttl/2, refreshAfter)), nil
}

// Export makes a version available to another host. After an error, a later call may succeed.
func (m *Manager) Export(ctx context.Context, t caches.Transfer) (caches.Location, error) {
	volumes := m.volumes()
	i := slices.IndexFunc(volumes, func(v found) bool {
		return v.Tenant == t.Tenant && v.has(t.Version) && m.remoteOf(t.Access, v.record).name() == t.Name
	})
	if i < 0 {
		return caches.Location{Lost: errDeleted.Error()}, nil
	}
	h := m.open(volumes[i].dir)
	defer h.close()
	return transfer.Answer(h.export(ctx, t, true))
}

const errDeleted transfer.Lost = "that host has deleted them"

// export returns an object with a version. The key's archive spares an upload, but another run can replace it.
func (h *handle) export(ctx context.Context, t caches.Transfer, archiveWillDo bool) (at caches.Location, _ error) {
	id := t.Version
	rec, err := h.read(append([]string{id}, t.Have...)...)
	if err != nil && !lacksRecord(err) {
		return at, err
	}
	if !rec.has(id) || rec.outdatedBy(h.m.removalsOf(rec.Tenant)) {
		return at, errDeleted
	}
	err = rec.Versions[id].CheckSize(maxRemote)
	if err != nil {
		return at, transfer.Lost("the cache cannot be moved, because " + err.Error())
	}
	r := h.m.remoteOf(t.Access, rec)
	if archiveWillDo && h.isArchived(ctx, r, id) {
		return caches.Location{Object: r.archive()}, nil
	}
	base := rec.firstOf(t.Have)
	object := r.transfer(id, base)
	leave, err := h.m.gates.enter(ctx, object)
	if err != nil {
		return at, err
	}
	defer leave()
	existing, err := r.stat(ctx, object, lookupTimeout)
	if err == nil && existing.Key == "" {
		_, err = r.upload(ctx, object, h.store(), payload{rec.Versions[id], base}, nil)
	}
	if h.dropIfDamaged(err) {
		return at, transfer.Lost("they are damaged on that host")
	}
	if err != nil {
		return at, ci.Errorf(ci.Unavailable, "that host cannot upload them: %w", err)
	}
	return caches.Location{Object: object, Base: base}, nil
}

// isArchived waits for a running upload of the archive, and reports whether the archive then has a version.
func (h *handle) isArchived(ctx context.Context, r remote, id string) bool {
	leave, err := h.m.gates.enter(ctx, h.dir+" archive")
	if err != nil {
		return false
	}
	defer leave()
	rec, err := h.read()
	if err != nil || rec.Archived != id {
		return false
	}
	archive, err := r.stat(ctx, r.archive(), lookupTimeout)
	return err == nil && archive.ETag == rec.ETag
}
