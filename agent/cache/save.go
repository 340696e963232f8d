package cache

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/objectstore"
)

// Save uploads the attempt's remote caches that differ from their copy in the bucket. Call it
// after the step has passed and before Release. Failures are reported to tell as warnings.
func (m *Manager) Save(ctx context.Context, attempt ci.AttemptID, tell func(string)) {
	m.MarkPassed(attempt)
	m.mu.Lock()
	volumes := slices.Clone(m.held[attempt])
	m.mu.Unlock()
	for _, v := range volumes {
		if v.remote == nil {
			continue
		}
		err := m.save(ctx, v, tell)
		switch {
		case errors.Is(err, errBeingWritten):
			tell(fmt.Sprintf("cache %q is not saved yet: %v, and saves it if it passes", v.spec.Key, errBeingWritten))
		case errors.Is(err, errOtherArchive):
			tell(fmt.Sprintf("cache %q is not saved: %v", v.spec.Key, errOtherArchive))
		case err != nil && ctx.Err() == nil:
			tell(fmt.Sprintf("warning: cannot save the cache %q to the bucket: %v", v.spec.Key, err))
		}
	}
}

func (m *Manager) save(ctx context.Context, v *volume, tell func(string)) error {
	saving := v.dir + ".save" // steps that finish together upload once
	if err := m.enter(ctx, saving, func() {}); err != nil {
		return err
	}
	defer m.leave(saving)
	data := filepath.Join(v.dir, "data")
	if err := m.takeOver(ctx, v, data); err != nil {
		return err
	}
	check := m.watchWriters(v.dir)
	s, err := summarize(ctx, data)
	if err != nil {
		return err
	}
	rec, err := readRecord(v.dir)
	if err != nil {
		return err
	}
	if s.entries == 0 && rec.Synced == "" {
		return nil
	}
	if rec.outdatedBy(m.removalsOf(rec.Tenant)) {
		tell(fmt.Sprintf("cache %q is not saved: it was removed while the step ran", v.spec.Key))
		return nil
	}
	if rec.Interruptions > 0 && rec.Synced != s.fingerprint {
		tell(fmt.Sprintf("cache %q is not saved: another step failed or was interrupted while it used the cache", v.spec.Key))
		return nil
	}
	return m.publish(ctx, v, rec, s, check, tell)
}

var errOtherArchive = errors.New("it is unchanged, and the bucket has a newer archive")

// publish uploads a volume if needed, and hands its archive to the run's later steps. An unchanged volume
// only creates a missing archive, or refreshes its own.
func (m *Manager) publish(ctx context.Context, v *volume, rec record, s summary, check func(context.Context) error, tell func(string)) error {
	r := v.remote
	begun := m.cfg.Now()
	changed := s.fingerprint != cmp.Or(rec.Synced, rec.Inherited)
	err := m.update(v.dir, func(rec *record) { rec.notePass(r.run, r.step, changed) })
	if err != nil {
		return err
	}
	// This lookup also finds an unavailable bucket sooner than the upload would.
	archive, err := r.lookUp(ctx, saveTimeout(changed))
	if err != nil {
		return err
	}
	other := archive.Key != "" && archive.ETag != rec.ETag
	neverRestored := rec.Unrestored && rec.Synced == ""
	fresh := begun.Sub(archive.ModTime) < min(refreshAfter, cmp.Or(r.spec.TTL/2, refreshAfter))
	switch {
	case other && (neverRestored || v.unchecked):
		tell(fmt.Sprintf("cache %q is not saved: it would replace an archive that this host could not restore", v.spec.Key))
		return m.update(v.dir, func(rec *record) { rec.Superseded = true })
	case other && !changed:
		return errOtherArchive
	case fresh && !changed:
		return r.writeHandoff(ctx, rec.ETag, rec.ETag, false)
	case !changed:
		check = r.unlessReplaced(archive, check)
	}
	if err := (&budget{limit: r.limit(), entries: s.entries - 1}).take(s.bytes); err != nil {
		return err
	}
	createOnly := !changed && archive.Key == ""
	etag, err := r.upload(ctx, filepath.Join(v.dir, "data"), createOnly, check)
	if createOnly && ci.KindOf(err) == ci.Conflict {
		return errOtherArchive
	}
	if err != nil {
		return err
	}
	tell(fmt.Sprintf("cache %q saved to the bucket: %s in %.1f s", v.spec.Key, sizeText(s.bytes), m.cfg.Now().Sub(begun).Seconds()))
	err = m.update(v.dir, func(rec *record) {
		rec.Synced = s.fingerprint
		rec.ETag = etag
	})
	return errors.Join(err, r.writeHandoff(ctx, rec.ETag, etag, changed))
}

func saveTimeout(changed bool) time.Duration {
	if changed {
		return lookupTimeout
	}
	return warmTimeout
}

// unlessReplaced extends the check of an upload, so that it fails once another host has written the archive.
func (r *remote) unlessReplaced(archive objectstore.Object, check func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		err := check(ctx)
		if err != nil {
			return err
		}
		latest, err := r.lookUp(ctx, lookupTimeout)
		if err == nil && latest.ETag != archive.ETag {
			return errOtherArchive
		}
		return err
	}
}

// takeOver makes a volume readable for the agent, unless that would take it from a running step.
func (m *Manager) takeOver(ctx context.Context, v *volume, data string) error {
	if m.cfg.TakeOver == nil {
		return nil
	}
	making := v.dir + ".new" // a step that starts meanwhile waits here
	if err := m.enter(ctx, making, func() {}); err != nil {
		return err
	}
	defer m.leave(making)
	m.mu.Lock()
	alone := m.counts[v.dir] == 1
	m.mu.Unlock()
	if !alone {
		return nil
	}
	if err := m.cfg.TakeOver(ctx, data); err != nil {
		return err
	}
	// A new change time makes the runtime open the files again for the next step's user.
	return os.Chtimes(data, time.Time{}, m.cfg.Now())
}
