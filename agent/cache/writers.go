package cache

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// errBeingWritten means that a copy of a volume could contain the partial writes of a step.
var errBeingWritten = errors.New("another step may still be writing to it")

// watchWriters begins a copy of a volume. Its check returns errBeingWritten if the volume has changed during
// a step that was still running at that time, or that has started since.
func (m *Manager) watchWriters(dir string) (check func(context.Context) error) {
	before, _ := readRecord(dir) // check reports an error that persists
	since, inUse := m.runningSince(dir)
	return func(ctx context.Context) error {
		after, err := readRecord(dir)
		if err != nil {
			return err
		}
		if !inUse && after.Used.Equal(before.Used) {
			return nil
		}
		return checkUnchanged(ctx, filepath.Join(dir, "data"), since)
	}
}

// runningSince returns when the oldest running user of a volume acquired it, or else the present time.
func (m *Manager) runningSince(dir string) (since time.Time, inUse bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	since = time.Now()
	for _, volumes := range m.held {
		for _, v := range volumes {
			if v.dir != dir || !v.mounted || v.ended.Load() {
				continue
			}
			inUse = true
			if v.mountedAt.Before(since) {
				since = v.mountedAt
			}
		}
	}
	return since, inUse
}

func checkUnchanged(ctx context.Context, data string, since time.Time) error {
	top, err := os.Stat(data)
	if err != nil {
		return err
	}
	if top.ModTime().After(since) {
		return errBeingWritten
	}
	return walk(ctx, data, func(_ *os.Root, _ string, info fs.FileInfo) error {
		// Unlike the modification time, the change time cannot be set back.
		st, ok := info.Sys().(*syscall.Stat_t)
		if ok && time.Unix(st.Ctim.Unix()).After(since) {
			return errBeingWritten
		}
		return nil
	})
}
