package imagemover

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/agent/builds/imagenames"
	"github.com/slipway-ci/slipway/agent/runs/transfer"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

// untagTimeout bounds the removal of a transfer's name.
const untagTimeout = 10 * time.Second

var maxRuns = transfer.Limits{caches.ForRetry: 32, caches.ForRerun: 8}

const errDeleted transfer.Lost = "its host has deleted it"

// Export uploads an image for another host.
func (m *Mover) Export(ctx context.Context, run ci.RunID, id string) (caches.Location, error) {
	var err error = errDeleted
	for _, h := range m.holdings(run, id) {
		err = m.upload(ctx, h)
		if err == nil {
			return locationOf(h.record, id), nil
		}
		if !transfer.IsLost(err) {
			break
		}
	}
	return transfer.Answer(caches.Location{}, err)
}

func (m *Mover) upload(ctx context.Context, h holding) error {
	if m.cfg.Registry == nil {
		return transfer.Lost("its host's Docker engine cannot reach the cluster's registry")
	}
	ctx, cancel := context.WithTimeout(ctx, maxMoveTime)
	defer cancel()
	at, err := m.findUpload(ctx, h.record, h.ID)
	if err == nil && at.Object == "" {
		err = m.push(ctx, h)
	}
	if err != nil || h.record.Ended.IsZero() { // the proxy writes the record of a running step
		return err
	}
	_ = m.update(h.record.ID, func(r *imagenames.Record) { // otherwise the next call finds the upload
		for i := range r.Held {
			r.Held[i].Uploaded = r.Held[i].Uploaded || r.Held[i].ID == h.ID
		}
	})
	return nil
}

// findUpload returns the zero value if the cluster's registry lacks an image of a record's run.
func (m *Mover) findUpload(ctx context.Context, r *imagenames.Record, id string) (caches.Location, error) {
	repository, tag := transferOf(r, id)
	_, err := m.cfg.Registry(r.Run).Resolve(ctx, repository, tag)
	switch {
	case isNotFound(err):
		return caches.Location{}, nil
	case err != nil:
		return caches.Location{}, err
	}
	return locationOf(r, id), nil
}

func locationOf(r *imagenames.Record, id string) caches.Location {
	repository, tag := transferOf(r, id)
	return caches.Location{Object: repository + ":" + tag}
}

func (m *Mover) push(ctx context.Context, h holding) error {
	defer m.lockTransferName(h.record.Engine, h.ID)()
	e, err := m.open(ctx, h.record.Engine)
	if err == nil {
		defer e.release()
		err = e.Tag(ctx, h.Local, h.record.HoldName(h.Local)) // the image must outlast the transfer's name
	}
	if isNotFound(err) {
		return errDeleted
	}
	if err != nil {
		return err
	}
	image, err := e.Inspect(ctx, h.Local)
	if err != nil {
		return err
	}
	repository, tag := transferOf(h.record, h.ID)
	name := m.registryHost(h.record) + "/" + repository + ":" + tag
	err = e.Tag(ctx, h.Local, name)
	if err != nil {
		return err
	}
	err = e.push(ctx, name, h.record.Contents[h.Local].Selection(image), m.cfg.Registry(h.record.Run).Login())
	err = errors.Join(err, e.dropName(ctx, name))
	if err != nil {
		return fmt.Errorf("cannot upload the image: %w", err)
	}
	return nil
}

// Settle asks a coordinator which images steps may still need, and releases the others. If the host is leaving or
// draining, it uploads those that unfinished steps need. It covers the records that selects accepts, or all for nil.
func (m *Mover) Settle(ctx context.Context, leaving bool, selects func(*imagenames.Record) bool) error {
	records := slices.DeleteFunc(m.cfg.Records.All(), func(r *imagenames.Record) bool {
		isRunning := r.Ended.IsZero() && m.cfg.Live(r.Attempt)
		return isRunning || (selects != nil && !selects(r))
	})
	var producers []caches.Producer
	for _, r := range records {
		producers = append(producers, producersOf(r)...)
	}
	needs, err := transfer.AskNeeds(ctx, m.cfg.Ask, producers, leaving)
	if err != nil {
		return err
	}
	now := time.Now()
	var holds []transfer.Hold
	for _, r := range records {
		hold := needs.Apply(holdOf(r), now, producersOf(r)...)
		holds = append(holds, hold)
		err = errors.Join(err, m.storeHold(r, hold), m.handOver(ctx, r, needs))
	}
	if selects != nil {
		return err
	}
	expired := maxRuns.Expired(holds, now)
	for i, r := range records {
		if expired(holds[i]) && !m.cfg.Live(r.Attempt) { // its reports need the results
			err = errors.Join(err, m.release(ctx, r))
		}
	}
	return err
}

func producersOf(r *imagenames.Record) (producers []caches.Producer) {
	for _, h := range r.Held {
		producers = append(producers, caches.Producer{Run: r.Run, Step: h.Step})
	}
	return producers
}

func holdOf(r *imagenames.Record) transfer.Hold {
	return transfer.Hold{Run: r.Run, Need: r.Need, Since: r.Finished}
}

// storeHold skips an unneeded record, which may be one that cannot be read.
func (m *Mover) storeHold(r *imagenames.Record, hold transfer.Hold) error {
	if hold.Need == r.Need || hold.Need == caches.Unneeded {
		return nil
	}
	return m.update(r.ID, func(stored *imagenames.Record) {
		stored.Need = hold.Need
		stored.Finished = hold.Since
	})
}

func (m *Mover) handOver(ctx context.Context, r *imagenames.Record, needs transfer.Needs) error {
	for _, h := range r.Held {
		if h.Inherited || h.Pulled || h.Uploaded {
			continue
		}
		err := needs.HandOver(caches.Producer{Run: r.Run, Step: h.Step}, func(caches.Access) error { return m.upload(ctx, holding{h, r}) })
		if err != nil {
			return err
		}
	}
	return nil
}

// release deletes a record. Its names in a private engine go at that engine's next reset, which saves a start.
func (m *Mover) release(ctx context.Context, r *imagenames.Record) error {
	if r.Engine == "" && !r.Unused {
		ctx, cancel := context.WithTimeout(ctx, resetTimeout)
		defer cancel()
		e, err := m.open(ctx, "")
		if err == nil {
			err = e.keepHolds(ctx, r, nil)
		}
		if err != nil {
			return fmt.Errorf("cannot release the images of attempt %s: %w", r.Attempt, err)
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.cfg.Records.Remove(r.ID)
}
