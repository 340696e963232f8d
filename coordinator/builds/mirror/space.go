package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

const (
	// measureAfter is how long a listing is trusted. Only a coordinator without a leader adds content unnoticed.
	measureAfter  = time.Minute
	sweepInterval = time.Hour
	sweepTimeout  = 5 * time.Minute
)

// space accounts for the mirror's size on the coordinator that downloads.
type space struct {
	mu       sync.Mutex
	used     int64 // with the reservations
	measured time.Time
	reserved map[string]int64 // by directory
}

// entry is the directory of a manifest or a blob.
type entry struct {
	dir  string
	keys []string
	size int64
	used time.Time
}

func (e *entry) originDir() string { return path.Dir(path.Clean(e.dir)) + "/" }

// markUsed moves content to the end of the order of eviction.
func (m *Mirror) markUsed(ctx context.Context, dir string) {
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	mark, err := m.cfg.Bucket.Stat(ctx, dir+"used")
	if err != nil || m.now().Sub(mark.ModTime) >= rewriteAfter {
		_ = m.put(ctx, dir+"used", nil) // at worst, the content is evicted early
	}
}

// entries lists the content, least recently used first.
func (m *Mirror) entries(ctx context.Context) ([]*entry, error) {
	byDir := map[string]*entry{}
	err := m.walk(ctx, m.cfg.Prefix+"data/", func(o objectstore.Object) {
		dir, _ := path.Split(o.Key)
		e := cmp.Or(byDir[dir], &entry{dir: dir})
		byDir[dir] = e
		e.keys = append(e.keys, o.Key)
		e.size += o.Size
		if o.ModTime.After(e.used) {
			e.used = o.ModTime
		}
	})
	return slices.SortedFunc(maps.Values(byDir), func(a, b *entry) int { return a.used.Compare(b.used) }), err
}

// reserve frees space for a download, which is not evicted until release.
func (m *Mirror) reserve(ctx context.Context, dir string, size int64) (release func(), err error) {
	s := &m.space
	s.mu.Lock()
	defer s.mu.Unlock()
	limit := m.cfg.Settings().MaxBytes
	if size > limit-s.reservedBytes() {
		return nil, fmt.Errorf("its %d bytes do not fit in the mirror's limit of %d beside the other downloads", size, limit)
	}
	s.reserved[dir] = size
	s.used += size
	if s.used > limit || m.now().Sub(s.measured) >= measureAfter {
		err = m.trim(ctx)
	}
	if err != nil {
		delete(s.reserved, dir)
		return nil, err
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.reserved, dir)
	}, nil
}

func (s *space) reservedBytes() (total int64) {
	for _, size := range s.reserved {
		total += size
	}
	return total
}

// trim deletes the content of removed registries, and what exceeds the limit. The caller holds space.mu.
func (m *Mirror) trim(ctx context.Context) error {
	s := &m.space
	entries, err := m.entries(ctx)
	if err != nil {
		return err
	}
	settings := m.cfg.Settings()
	listed := map[string]bool{}
	for _, r := range settings.Registries {
		listed[m.originDir(r.Endpoint())] = true
	}
	keys, used := planEviction(entries, listed, s.reserved, settings.MaxBytes)
	if len(keys) > 0 {
		err = m.cfg.Bucket.Delete(ctx, keys...)
	}
	if err == nil {
		s.used = used
		s.measured = m.now()
	}
	return err
}

// planEviction returns the keys to delete, and the size that remains. A full mirror frees a tenth
// more than it must, so that not every download lists the bucket.
func planEviction(entries []*entry, listed map[string]bool, reserved map[string]int64, limit int64) (keys []string, used int64) {
	for _, size := range reserved {
		used += size
	}
	var kept []*entry
	for _, e := range entries {
		switch {
		case reserved[e.dir] > 0:
		case listed[e.originDir()]:
			kept = append(kept, e)
			used += e.size
		default:
			keys = append(keys, e.keys...)
		}
	}
	if used <= limit {
		return keys, used
	}
	for _, e := range kept {
		if used <= limit-limit/10 {
			break
		}
		keys = append(keys, e.keys...)
		used -= e.size
	}
	return keys, used
}

// SettingsChanged makes Sweep apply a lower limit or the removal of a registry now.
func (m *Mirror) SettingsChanged() {
	select {
	case m.changed <- struct{}{}:
	default:
	}
}

// Sweep trims the mirror, renews proofs and deletes expired records during a term of leadership.
func (m *Mirror) Sweep(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-m.changed:
		case <-time.After(sweepInterval):
		}
		err := m.sweep(ctx)
		if err != nil && ctx.Err() == nil {
			m.cfg.Log.WarnContext(ctx, "cannot clean up the image mirror", "error", err)
		}
	}
}

func (m *Mirror) sweep(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, sweepTimeout)
	defer cancel()
	m.space.mu.Lock()
	err := m.trim(ctx)
	m.space.mu.Unlock()
	expired := func(o objectstore.Object) bool { return m.now().Sub(o.ModTime) > proofLife }
	return errors.Join(err, m.deleteIf(ctx, m.cfg.Prefix+"errors/", expired), m.renewProofs(ctx))
}
