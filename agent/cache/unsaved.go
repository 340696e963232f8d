package cache

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

// An attempt reports each remote cache that it has changed but not uploaded, and the coordinator passes that on to
// the steps which depend on it. The bucket cannot carry this, because its outage is one of the causes. A volume's
// record lists the steps whose changes it has, so that a dependent step can tell whether its copy is an older one.

// maxChanges keeps a handoff within maxHandoff. A change that is forgotten counts as missing.
const maxChanges = 100

// change names a step whose writes a volume has. Its field names are a stored format.
type change struct {
	Run      ci.RunID
	Step     string
	Uploaded bool `json:",omitempty"`
}

func (r record) has(run ci.RunID, step string) bool {
	return slices.ContainsFunc(r.Changes, func(c change) bool { return c.Run == run && c.Step == step })
}

func (r *record) addChange(c change) {
	r.Changes = slices.DeleteFunc(r.Changes, func(old change) bool { return old.Run == c.Run && old.Step == c.Step })
	r.Changes = append(r.Changes, c)
	r.Changes = r.Changes[max(0, len(r.Changes)-maxChanges):]
}

// changeID identifies the change of a step to this cache, in reports and handoffs.
func (r *remote) changeID(step string) string { return r.digest("change", r.object()+" "+step) }

// Unsaved returns the IDs of the attempt's changes that Save has found and not uploaded. Call it before Release.
func (m *Manager) Unsaved(attempt ci.AttemptID) (ids []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, v := range m.held[attempt] {
		if v.unsaved.Load() {
			ids = append(ids, v.remote.changeID(v.remote.step))
		}
	}
	return ids
}

// noteChange precedes the upload, so that the change counts as unsaved however that ends.
func (m *Manager) noteChange(v *volume) error {
	v.unsaved.Store(true)
	return m.update(v.dir, func(rec *record) { rec.addChange(change{Run: v.remote.run, Step: v.remote.step}) })
}

// handOffToOtherRuns offers an upload to the runs whose own uploads were postponed. A handoff that such a
// run already has stays, because its steps may need that archive.
func (m *Manager) handOffToOtherRuns(ctx context.Context, r *remote, rec record, etag string) {
	ctx, cancel := context.WithTimeout(ctx, warmTimeout)
	defer cancel()
	done := map[ci.RunID]bool{r.run: true}
	for _, c := range slices.Backward(rec.Changes) {
		if c.Uploaded || done[c.Run] {
			continue
		}
		done[c.Run] = true
		other := *r
		other.run = c.Run
		other.step = c.Step
		err := other.writeHandoff(ctx, rec, etag, false)
		if err != nil {
			m.cfg.Log.Warn("cannot hand a cache to another run, whose steps will report it as outdated", "run", c.Run, "error", err)
			return
		}
	}
}

// avoidOutdated handles a volume that may lack changes which earlier steps could not upload.
//
// An exclusive cache holds build results, so an older copy gives a wrong result, and the step starts without it.
// The copy stays if it has what another step of the run left, which this step may need. A shared cache also stays:
// it usually holds downloads, and on a busy host most of its uploads are postponed.
func (m *Manager) avoidOutdated(ctx context.Context, req Request, v *volume, tell func(string)) error {
	r := v.remote
	if r == nil || v.scratch || len(req.UnsavedCaches) == 0 {
		return nil
	}
	unsaved := slices.DeleteFunc(slices.Clone(req.CacheAncestors), func(step string) bool {
		return !slices.Contains(req.UnsavedCaches, r.changeID(step))
	})
	if len(unsaved) == 0 {
		return nil
	}
	var h handoff
	if !v.unchecked {
		h, _ = r.readHandoff(ctx, r.object()) // without it, the changes count as missing
	}
	rec, err := m.learnChanges(v, h, unsaved)
	if err != nil {
		return err
	}
	isPresent := func(step string) bool { return rec.has(r.run, step) }
	missing := slices.DeleteFunc(unsaved, isPresent)
	if len(missing) == 0 {
		return nil
	}
	cause := fmt.Sprintf("the step %s could not upload it", missing[0])
	remedy := "see that step's log, or pass the files as artifacts"
	if !v.exclusive {
		remedy = "if this step needs its files, set mode: exclusive or pass them as artifacts"
	}
	uploadedByRun := h.ETag != h.Base
	usedByAncestor := slices.Contains(req.CacheAncestors, h.Step) || slices.ContainsFunc(req.CacheAncestors, isPresent)
	if !v.exclusive || uploadedByRun || usedByAncestor {
		tell(fmt.Sprintf("warning: the cache %q may be outdated, because %s; %s", v.spec.Key, cause, remedy))
		return nil
	}
	tell(fmt.Sprintf("warning: the cache %q starts empty instead, because %s; %s", v.spec.Key, cause, remedy))
	return m.startEmpty(req, v)
}

// learnChanges records which of some steps' changes a volume has received with the archive of a handoff.
func (m *Manager) learnChanges(v *volume, h handoff, steps []string) (updated record, err error) {
	r := v.remote
	err = m.update(v.dir, func(rec *record) {
		for _, step := range steps {
			received := h.ETag == rec.ETag && slices.Contains(h.Changes, r.changeID(step))
			if received {
				rec.addChange(change{Run: r.run, Step: step, Uploaded: true})
			}
		}
		updated = *rec
	})
	return updated, err
}

// startEmpty gives the attempt an empty private volume. The host's copy stays for other runs.
func (m *Manager) startEmpty(req Request, v *volume) error {
	private := m.privateDir(req, v)
	err := errors.Join(m.cfg.RemoveAll(private), os.MkdirAll(private, 0o755))
	if err != nil {
		return err
	}
	if v.dir != private {
		m.moveTo(v, private)
	}
	err = makeData(filepath.Join(private, "data"))
	if err != nil {
		return err
	}
	rec := m.newRecord(req, v)
	rec.Superseded = true
	rec.Emptied = true
	return writeRecord(private, rec)
}
