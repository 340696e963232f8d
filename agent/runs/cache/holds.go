package cache

import (
	"context"
	"errors"
	"path/filepath"
	"slices"

	"github.com/slipway-ci/slipway/agent/runs/transfer"
	"github.com/slipway-ci/slipway/agent/runs/versionstore"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

// Settle asks a coordinator which versions steps may still need, and deletes the others. If the host is leaving or
// draining, it uploads those that unfinished steps need. It covers the volumes with the given IDs, or else all.
func (m *Manager) Settle(ctx context.Context, leaving bool, ids ...string) error {
	var volumes []found
	if len(ids) == 0 {
		volumes = m.volumes()
	}
	for _, id := range ids {
		dir := filepath.Join(m.cfg.Dir, id)
		rec, _ := readRecord(dir) // without one, it holds nothing
		volumes = append(volumes, found{rec, dir})
	}
	volumes = slices.DeleteFunc(volumes, func(v found) bool { return len(v.Holds) == 0 })
	var producers []caches.Producer
	for _, v := range volumes {
		for _, h := range v.Holds {
			producers = append(producers, h.Producer)
		}
	}
	needs, err := transfer.AskNeeds(ctx, m.cfg.Ask, producers, leaving)
	if err != nil {
		return err
	}
	for _, v := range volumes {
		h := m.open(v.dir)
		err = errors.Join(err, h.settle(ctx, v.Holds, needs))
		h.close()
		m.tidy(v.dir)
	}
	return err
}

// Busy reports whether an attempt or an upload is using any volume.
func (m *Manager) Busy() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.handles) > 0
}

// VolumesOf returns the IDs of the volumes that an attempt uses.
func (m *Manager) VolumesOf(attempt ci.AttemptID) (ids []string) {
	for _, u := range m.usesOf(attempt) {
		ids = append(ids, filepath.Base(u.dir))
	}
	return ids
}

func (h hold) is(other hold) bool {
	return h.Producer == other.Producer && h.Attempt == other.Attempt && h.Start == other.Start && h.Result.Version == other.Result.Version
}

// settle applies needs to the holds that were asked about. A later hold may be that of a retry.
func (h *handle) settle(ctx context.Context, asked []hold, needs transfer.Needs) error {
	now := h.m.cfg.Now()
	var remaining []hold
	err := h.update(func(r *record) {
		for i, held := range r.Holds {
			if slices.ContainsFunc(asked, held.is) {
				settled := needs.Apply(held.reason(), now, held.Producer)
				r.Holds[i].Need = settled.Need
				r.Holds[i].At = settled.Since
			}
		}
		r.expireHolds(now)
		remaining = r.Holds
	})
	if err != nil && !lacksRecord(err) { // a full disk must not prevent the uploads
		h.m.cfg.Log.Warn("cannot release versions of a cache", "directory", h.dir, "error", err)
	}
	for _, held := range remaining {
		if !held.travels() {
			continue
		}
		err = needs.HandOver(held.Producer, func(access caches.Access) error { return h.handOver(ctx, held, access) })
		if err != nil {
			return err
		}
	}
	return nil
}

func (h *handle) handOver(ctx context.Context, held hold, access caches.Access) error {
	_, err := h.export(ctx, caches.Transfer{Access: access, Version: held.Result.Version}, held.Shared && !held.Result.Changed)
	if err != nil && !transfer.IsLost(err) {
		return err
	}
	_ = h.update(func(r *record) { // otherwise the next call finds the upload
		i := slices.IndexFunc(r.Holds, held.is)
		if i >= 0 {
			r.Holds[i].Uploaded = true
		}
	})
	return nil
}

func (h hold) reason() transfer.Hold { return transfer.Hold{Run: h.Run, Need: h.Need, Since: h.At} }

// travels reports whether the host must upload the version before it leaves.
func (h hold) travels() bool {
	staysOnHost := h.Shared && !h.Remote
	return (h.Attempt != "" || h.Start) && !h.Uploaded && !staysOnHost && h.Result.Version != versionstore.Empty
}
