package instance

import (
	"context"
	"time"

	"github.com/slipway-ci/slipway/shared/service"
)

// retiredCopy identifies the contents of a retired volume. An undo gives it another generation.
type retiredCopy struct {
	id         string
	generation int64
}

// sizeTimeout bounds the measurement of one volume, for which other housekeeping waits.
const sizeTimeout = 2 * time.Minute

// measureRetired finds the size of each retired volume once, for the tenant's quota.
func (m *Manager) measureRetired(ctx context.Context) {
	present, _ := m.volumes.report()
	sizes := map[retiredCopy]int64{}
	for _, r := range present {
		if !r.Mark.Retired || m.cfg.Tool == nil {
			continue
		}
		if r.Bytes == 0 {
			err := within(ctx, sizeTimeout, func(ctx context.Context) (err error) {
				r.Bytes, err = m.sizeOf(ctx, r)
				return err
			})
			if err != nil && ctx.Err() == nil {
				m.cfg.Log.Warn("cannot measure a retained volume; retrying", "service", r.Key, "volume", r.Name, "error", err)
			}
		}
		sizes[retiredCopy{r.ID, r.Mark.Generation}] = r.Bytes
	}
	m.volumes.sizes.Store(&sizes)
}

// sizeOf returns at least 1, because 0 means unknown.
func (m *Manager) sizeOf(ctx context.Context, r service.VolumeReport) (int64, error) {
	t := &transfer{m: m, job: &service.TransferJob{
		Assignment: service.Assignment{Key: r.Key, Tenant: r.Tenant},
		Volume:     service.VolumeMount{Mount: service.Mount{Name: r.Name}, ID: r.ID},
	}}
	if err := m.volumes.ensure(ctx, t.withOnlyVolume(), true); err != nil {
		return 0, err
	}
	image, remove, err := m.engine.emptyImage(ctx)
	if err != nil {
		return 0, err
	}
	defer remove()
	t.imageID = image
	found, err := t.inspect(ctx)
	if err != nil {
		return 0, err
	}
	return max(found.Bytes, 1), nil
}
