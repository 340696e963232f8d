package cache

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/slipway-ci/slipway/shared/objectstore"
)

// prefersArchive decides whether a copy on the host gives way to an archive that differs from it. A copy that
// its last run changed does so only for a handoff, or hosts that take turns would download it for every run.
func (r *remote) prefersArchive(rec record, h handoff) bool {
	sameRun := rec.Run == r.run
	if h.ETag == "" {
		return !sameRun && rec.Writer == ""
	}
	writtenByDependency := sameRun && slices.Contains(r.needs, rec.Writer)
	fromParallelStep := h.Base != rec.ETag && !slices.Contains(r.needs, h.Step)
	if writtenByDependency && fromParallelStep {
		return false
	}
	return h.ETag != rec.ETag
}

// newerArchive returns the archive that should replace a copy. Its Key is empty if the copy is to be used.
func (r *remote) newerArchive(ctx context.Context, rec record, tell func(string)) (objectstore.Object, error) {
	h, err := r.readHandoff(ctx, r.object())
	if err != nil || !r.prefersArchive(rec, h) {
		return objectstore.Object{}, err
	}
	archive, err := r.lookUp(ctx, warmTimeout)
	if err != nil {
		return objectstore.Object{}, err
	}
	r.warnIfReplaced(h, archive, tell)
	if archive.ETag == rec.ETag {
		return objectstore.Object{}, nil
	}
	return archive, nil
}

func (r *remote) warnIfReplaced(h handoff, archive objectstore.Object, tell func(string)) {
	if h.ETag != "" && h.ETag != archive.ETag {
		tell(fmt.Sprintf("warning: the cache %q has changed in the bucket since the step %s; "+
			"if this step needs those files, put a hash in the key or pass them as artifacts", r.spec.Key, h.Step))
	}
}

// renew replaces an existing volume with a newer archive. After a failure, the step uses the volume as it is.
// failures is m.failedLookups before the step waited for the volume, so that timeouts do not add up.
func (m *Manager) renew(ctx context.Context, req Request, v *volume, failures int64, tell func(string)) error {
	if v.remote == nil || v.scratch {
		return nil
	}
	rec, err := readRecord(v.dir)
	if err != nil {
		return err
	}
	var archive objectstore.Object
	err = errors.New("the bucket is unavailable")
	if m.failedLookups.Load() == failures {
		archive, err = v.remote.newerArchive(ctx, rec, tell)
		unreachable := isUnavailable(err) || errors.Is(err, context.DeadlineExceeded)
		if unreachable && ctx.Err() == nil {
			m.failedLookups.Add(1)
		}
	}
	if archive.Key != "" && !v.remote.expired(archive, m.cfg.Now()) {
		err = m.replace(ctx, req, v, archive, tell)
	}
	if err != nil && ctx.Err() == nil {
		unknown := archive.Key == "" || isUnavailable(err) // a damaged archive should be replaced
		v.unchecked = unknown && v.remote.dependent
		tell(fmt.Sprintf("warning: using this host's copy of the cache %q, which may be outdated: %v", v.spec.Key, err))
	}
	return ctx.Err()
}

// replace downloads an archive in place of a volume. If other steps are using the volume, their files must
// not change, so the attempt gets a private volume instead.
func (m *Manager) replace(ctx context.Context, req Request, v *volume, archive objectstore.Object, tell func(string)) (err error) {
	part := v.dir + ".new"
	private := m.privateDir(req, v)
	_, err = os.Stat(private)
	if err == nil { // another path of the step has the same key
		m.moveTo(v, private)
		return nil
	}
	err = errors.Join(m.cfg.RemoveAll(part), os.MkdirAll(part, 0o755))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, m.cfg.RemoveAll(part)) }()
	rec := m.newRecord(req, v)
	rec.Passed = true
	err = m.restoreArchive(ctx, v.remote, archive, filepath.Join(part, "data"), &rec, tell)
	if err != nil {
		return err
	}
	err = writeRecord(part, rec)
	if err != nil {
		return err
	}
	err = m.swap(v.dir, part, private+evicted)
	if !errors.Is(err, ErrInUse) {
		return cmp.Or(err, m.cfg.RemoveAll(private+evicted))
	}
	rec.Passed = false
	rec.Superseded = true
	err = writeRecord(part, rec)
	if err != nil {
		return err
	}
	err = os.Rename(part, private)
	if err == nil {
		m.moveTo(v, private)
	}
	return err
}

// swap moves a volume to trash and part into its place. It returns ErrInUse unless all users are still waiting.
func (m *Manager) swap(dir, part, trash string) error {
	m.records.Lock()
	defer m.records.Unlock()
	m.mu.Lock()
	defer m.mu.Unlock()
	waiting := 0
	for _, volumes := range m.held {
		for _, v := range volumes {
			if v.dir == dir && !v.mounted {
				waiting++
			}
		}
	}
	if m.counts[dir] > waiting {
		return ErrInUse
	}
	err := os.Rename(dir, trash)
	if err != nil {
		return err
	}
	return os.Rename(part, dir)
}

func (m *Manager) privateDir(req Request, v *volume) string {
	req.Scratch = true
	return m.dir(req, v.scope, v.spec.Key)
}

// moveTo releases the shared volume in favor of a private one. An exclusive lock stays held.
func (m *Manager) moveTo(v *volume, private string) {
	shared := &volume{dir: v.dir, spec: v.spec, remote: v.remote}
	shared.ended.Store(true)
	m.mu.Lock()
	v.dir = private
	m.counts[private]++
	m.mu.Unlock()
	m.release(shared, false)
}
