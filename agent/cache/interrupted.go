package cache

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// fileClockLag is how far the times of files can be behind the system's clock.
const fileClockLag = 20 * time.Millisecond

// MarkInterrupted records that an attempt failed or was killed, and may have left partly written files in its remote caches.
// If such a volume differs from its archive, it is never uploaded, and its last user drops it.
func (m *Manager) MarkInterrupted(attempt ci.AttemptID) {
	m.mu.Lock()
	volumes := slices.Clone(m.held[attempt])
	m.mu.Unlock()
	for _, v := range volumes {
		if v.remote == nil {
			continue
		}
		v.interrupted.Store(true)
		err := m.update(v.dir, func(r *record) { r.Interruptions++ })
		if err != nil {
			m.cfg.Log.Warn("cannot mark a cache as interrupted", "key", v.spec.Key, "error", err)
		}
	}
}

// hidesArchive reports whether an idle volume would keep the next step from a better copy in the bucket.
func (m *Manager) hidesArchive(v *volume, rec record) (bool, error) {
	data := filepath.Join(v.dir, "data")
	if rec.Interruptions == 0 {
		return v.remote != nil && isEmpty(data), nil
	}
	ctx := context.Background() //nolint:forbidigo // Release takes no context, and must finish
	s, err := summarize(ctx, data)
	intact := err == nil && s.fingerprint == rec.Synced
	if !intact && rec.Interruptions == 1 && v.interrupted.Load() {
		// A reader must not discard what a passed step could not upload.
		intact = checkUnchanged(ctx, data, v.mountedAt.Add(-fileClockLag)) == nil
	}
	if !intact {
		return true, nil
	}
	return false, m.update(v.dir, func(r *record) {
		if r.Interruptions == rec.Interruptions {
			r.Interruptions = 0
		}
	})
}

func isEmpty(dir string) bool {
	f, err := os.Open(dir)
	if err != nil {
		return false
	}
	defer f.Close()
	_, err = f.Readdirnames(1)
	return errors.Is(err, io.EOF)
}
