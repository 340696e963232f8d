package cache

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/atomicfile"
	"github.com/slipway-ci/slipway/shared/ci"
)

// record is record.json of a volume: the only source of what it is for and
// when it was last used.
type record struct {
	Tenant  ci.TenantID
	Scope   string
	Key     string
	Created time.Time
	Used    time.Time
	Passed  bool // a step that used it has passed
	// Synced is the volume's fingerprint when it was last uploaded or downloaded.
	Synced string `json:",omitempty"`
	// ETag identifies the archive of that transfer.
	ETag string `json:",omitempty"`
	// Inherited is the fingerprint of a remote cache when it was restored from another key.
	Inherited string `json:",omitempty"`
	// Run is the latest run that restored a remote cache or passed with it. Writer is the last step of
	// that run that changed it, if any.
	Run    ci.RunID `json:",omitempty"`
	Writer string   `json:",omitempty"`
	// Generation is that of the key when the volume was created; see package caches.
	Generation int64 `json:",omitempty"`
	// Interruptions counts the users that failed or were killed since the volume was last found equal to its archive.
	Interruptions int `json:",omitempty"`
	// Unrestored means that the bucket was unavailable when the volume was created. Superseded means
	// that an archive has since been found, or that the volume is private, so that the volume's last user drops it.
	Unrestored bool `json:",omitempty"`
	Superseded bool `json:",omitempty"`
	// Emptied means that the volume started without the files of an earlier step, so that it is never uploaded.
	Emptied bool `json:",omitempty"`
	// Changes has the latest steps whose writes a remote cache is known to have, oldest first.
	Changes []change `json:",omitempty"`
}

// differsFrom reports whether a remote cache has changed since it was restored or uploaded.
func (r record) differsFrom(s summary) bool { return s.fingerprint != cmp.Or(r.Synced, r.Inherited) }

// complete reports whether the volume's contents are fit to start from.
func (r record) complete() bool { return r.Passed && r.Interruptions == 0 && !r.Superseded }

// notePass records that a step has passed with the volume. Run IDs sort by time.
func (r *record) notePass(run ci.RunID, step string, changed bool) {
	switch {
	case changed:
		r.Run = run
		r.Writer = step
	case run > r.Run:
		r.Run = run
		r.Writer = ""
	}
}

func (m *Manager) newRecord(req Request, v *volume) record {
	now := m.cfg.Now()
	return record{
		Tenant: req.Tenant, Scope: v.scope, Key: v.spec.Key, Created: now, Used: now, Run: req.Run,
		Generation: generationOf(req, v.scope, v.spec.Key),
	}
}

func readRecord(dir string) (record, error) {
	var rec record
	raw, err := os.ReadFile(filepath.Join(dir, "record.json"))
	if err != nil {
		return rec, fmt.Errorf("cannot read a cache's record: %w", err)
	}
	if err := json.Unmarshal(raw, &rec); err != nil {
		return rec, fmt.Errorf("cannot read the cache's record %s: %w", dir, err)
	}
	return rec, nil
}

func writeRecord(dir string, rec record) error {
	raw, err := json.Marshal(rec)
	if err != nil {
		return fmt.Errorf("cannot write a cache's record: %w", err)
	}
	if err := atomicfile.WriteUnsynced(filepath.Join(dir, "record.json"), raw, 0o600); err != nil {
		return fmt.Errorf("cannot write a cache's record: %w", err)
	}
	return nil
}

// update changes the record of a volume.
func (m *Manager) update(dir string, change func(*record)) error {
	m.records.Lock()
	defer m.records.Unlock()
	rec, err := readRecord(dir)
	if err != nil {
		return err
	}
	change(&rec)
	return writeRecord(dir, rec)
}

// expired reports whether nobody has used the volume for its ttl. One that
// another attempt is using never is.
func (m *Manager) expired(v *volume) bool {
	if v.spec.TTL <= 0 {
		return false
	}
	m.mu.Lock()
	alone := m.counts[v.dir] == 1
	m.mu.Unlock()
	rec, err := readRecord(v.dir)
	return err == nil && alone && m.cfg.Now().Sub(rec.Used) > v.spec.TTL
}

// found is a volume on disk.
type found struct {
	record
	dir string
}

// Volumes lists what is on disk, the longest unused first.
func (m *Manager) volumes() []found {
	entries, err := os.ReadDir(m.cfg.Dir)
	if err != nil {
		return nil
	}
	var all []found
	for _, e := range entries {
		dir := filepath.Join(m.cfg.Dir, e.Name())
		if rec, err := readRecord(dir); err == nil && !strings.HasSuffix(e.Name(), ".new") && !strings.HasSuffix(e.Name(), evicted) {
			all = append(all, found{rec, dir})
		}
	}
	slices.SortFunc(all, func(a, b found) int { return a.Used.Compare(b.Used) })
	return all
}

// matches returns the complete volumes of an owner whose keys begin with one of the prefixes, in the order
// of the prefixes and then newest first.
func (m *Manager) matches(tenant ci.TenantID, scope string, prefixes []string) (matched []found) {
	if len(prefixes) == 0 {
		return nil
	}
	removals := m.removalsOf(tenant)
	all := slices.DeleteFunc(m.volumes(), func(v found) bool {
		return v.Tenant != tenant || v.Scope != scope || !v.complete() || v.outdatedBy(removals)
	})
	for _, prefix := range prefixes {
		for _, v := range slices.Backward(all) {
			seen := slices.ContainsFunc(matched, func(f found) bool { return f.dir == v.dir })
			if strings.HasPrefix(v.Key, prefix) && !seen {
				matched = append(matched, v)
			}
		}
	}
	return matched
}

// Sweep drops what an earlier agent left half made, and the volumes in which
// no step ever passed and that nobody holds.
func (m *Manager) Sweep() error {
	entries, err := os.ReadDir(m.cfg.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("cannot clean up incomplete caches: %w", err)
	}
	var errs []error
	for _, e := range entries {
		dir := filepath.Join(m.cfg.Dir, e.Name())
		m.mu.Lock()
		used := m.counts[strings.TrimSuffix(dir, ".new")] > 0
		m.mu.Unlock()
		rec, err := readRecord(dir)
		if !used && (err != nil || !rec.Passed || strings.HasSuffix(e.Name(), ".new") || strings.HasSuffix(e.Name(), evicted)) {
			errs = append(errs, m.cfg.RemoveAll(dir))
		}
	}
	return errors.Join(errs...)
}

// endUse records the time only once, so that a late Release does not make a volume newer than
// that of the following step.
func (m *Manager) endUse(v *volume, passed bool) error {
	return m.update(v.dir, func(r *record) {
		if !v.ended.Load() {
			r.Used = m.cfg.Now()
		}
		r.Passed = r.Passed || (passed && !v.scratch)
		v.ended.Store(true)
	})
}
