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
		var refused refusal
		switch {
		case errors.Is(err, errBeingWritten):
			tell(fmt.Sprintf("cache %q is not saved yet: %v, and saves it if it passes", v.spec.Key, errBeingWritten))
		case errors.As(err, &refused):
			tell(fmt.Sprintf("cache %q is not saved: %v", v.spec.Key, refused))
		case err != nil && ctx.Err() == nil:
			tell(fmt.Sprintf("warning: cannot save the cache %q to the bucket: %v", v.spec.Key, err))
		}
	}
}

// refusal is a reason not to upload that is no failure.
type refusal string

func (r refusal) Error() string { return string(r) }

const (
	errRemoved      refusal = "it was removed while the step ran"
	errEmptied      refusal = "it lacks the files of an earlier step"
	errInterrupted  refusal = "another step failed or was interrupted while it used the cache"
	errUnrestored   refusal = "it would replace an archive that this host could not restore"
	errOtherArchive refusal = "it is unchanged, and the bucket has a newer archive"
)

func (m *Manager) save(ctx context.Context, v *volume, tell func(string)) error {
	saving := v.dir + ".save" // steps that finish together upload once
	if err := m.enter(ctx, saving, func() {}); err != nil {
		return err
	}
	defer m.leave(saving)
	data := filepath.Join(v.dir, "data")
	if err := m.takeOver(ctx, v, data); err != nil {
		return cmp.Or(m.noteChange(v), err) // it may have changed
	}
	check := m.watchWriters(v.dir)
	s, err := summarize(ctx, data)
	if err != nil {
		return cmp.Or(m.noteChange(v), err)
	}
	rec, err := readRecord(v.dir)
	if err != nil {
		return err
	}
	if s.entries == 0 && rec.Synced == "" {
		return nil
	}
	if rec.outdatedBy(m.removalsOf(rec.Tenant)) {
		return errRemoved // later steps reach no older copy either
	}
	if rec.differsFrom(s) {
		err = m.noteChange(v)
	}
	switch {
	case err != nil:
		return err
	case rec.Emptied:
		return errEmptied
	case rec.Interruptions > 0 && rec.Synced != s.fingerprint:
		return errInterrupted
	}
	return m.publish(ctx, v, rec, s, check, tell)
}

// publish uploads a volume if needed, and hands its archive to the run's later steps. An unchanged volume
// only creates a missing archive, or refreshes its own.
func (m *Manager) publish(ctx context.Context, v *volume, rec record, s summary, check func(context.Context) error, tell func(string)) error {
	r := v.remote
	begun := m.cfg.Now()
	changed := rec.differsFrom(s)
	err := m.update(v.dir, func(latest *record) {
		latest.notePass(r.run, r.step, changed)
		rec.Changes = latest.Changes
	})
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
		err = m.update(v.dir, func(rec *record) { rec.Superseded = true })
		return cmp.Or(err, error(errUnrestored))
	case other && !changed:
		return errOtherArchive
	case fresh && !changed:
		return r.writeHandoff(ctx, rec, rec.ETag, false)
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
		for i := range rec.Changes {
			rec.Changes[i].Uploaded = true
		}
	})
	err = errors.Join(err, r.writeHandoff(ctx, rec, etag, changed))
	if err != nil {
		return err
	}
	v.unsaved.Store(false)
	m.handOffToOtherRuns(ctx, r, rec, etag)
	return nil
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
