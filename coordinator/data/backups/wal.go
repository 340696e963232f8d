package backups

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// walRecordInterval is how often the progress of an archive is committed. A restore finds later chunks in the bucket.
	walRecordInterval = 5 * time.Second
	// walWait is how long a restore waits for an open archive to reach its time.
	walWait = 20 * time.Second
)

// walSession is one job that uploads WAL. It starts at the recorded end of the archive, and has its own object
// names, so that a late upload never replaces another. In the order of their names, chunks overlap but have no gaps.
type walSession struct {
	memory
	id, prefix, volumeID string
	agent                ci.AgentID
	confirmed            bool
}

func walPrefix(prefix string, backup *service.Transfer) string {
	return objects(prefix, backup) + "wal/"
}

// wantsWAL reports whether an open archive is to continue: no newer one has taken over, and the service still asks for it.
func wantsWAL(v *state.View, backup *service.Transfer) bool {
	data := state.DataOf(v)
	policy := data.Policy(backup.Volume)
	for _, t := range data.Transfers(backup.Volume) {
		if t.Archiving() {
			return t.ID == backup.ID && policy != nil && policy.Continuous
		}
	}
	return false
}

// advanceWAL sends one order about an open archive.
func (t *term) advanceWAL(ctx context.Context, v *state.View, backup *service.Transfer) (reconcile.Result, error) {
	recorded := backup.WAL
	update := &state.UpdateWAL{Backup: backup.ID, VolumeID: recorded.VolumeID, End: recorded.End, Until: recorded.Until, Stored: recorded.Stored}
	s := v.Service(backup.Volume.Key)
	volume := v.Volume(backup.Volume.Key, backup.Volume.Name)
	if s == nil || volume == nil || volume.ID != recorded.VolumeID {
		update.Close = true
		return reconcile.After(pollPause), t.update(ctx, update)
	}
	if s.Current == 0 || state.DataOf(v).Dumper(v.Deployment(s.Key, s.Current)) == nil || !state.DataOf(v).Reachable(volume.Agent) {
		return reconcile.After(time.Second), nil
	}
	status, err := t.orderWAL(ctx, v, backup, volume)
	if err != nil {
		return reconcile.Done, err
	}
	update.Error = status.Error
	if status.WAL != nil {
		update.End = status.WAL.End
		update.Until = status.WAL.Until
		update.Stored = status.WAL.Stored
		update.Close = status.Done && status.WAL.VolumeID == ""
	}
	awaited := state.DataOf(v).Reader(backup) != nil && update.Until.After(recorded.Until)
	advanced := update.Until.Sub(recorded.Until) >= walRecordInterval || update.End-recorded.End >= 4*recorded.SegmentSize
	failed := status.Done && (update.Error != recorded.Error || update.End != recorded.End)
	if update.Close || awaited || advanced || failed {
		err = t.update(ctx, update)
	}
	if !status.Done {
		return reconcile.After(pollPause), err
	}
	t.memoryOf(backup.ID).session = nil
	if !failed && !update.Close { // the same error again
		return reconcile.After(walRecordInterval), err
	}
	return reconcile.After(time.Second), err
}

func (t *term) orderWAL(ctx context.Context, v *state.View, backup *service.Transfer, volume *service.Volume) (*service.TransferStatus, error) {
	m := t.memoryOf(backup.ID)
	if m.session == nil || m.session.volumeID != volume.ID || m.session.agent != volume.Agent {
		m.session = &walSession{id: id.New(), volumeID: volume.ID, agent: volume.Agent}
		m.session.prefix = fmt.Sprintf("%s%016x-%s-", walPrefix(t.Prefix, backup), backup.WAL.End, m.session.id)
	}
	session := m.session
	used, quota := state.DataOf(v).Usage(backup.Tenant)
	order := &service.TransferOrder{ID: session.id, Wait: orderWait, Limit: quota - used, Recorded: backup.WAL.End, Close: !wantsWAL(v, backup)}
	if !session.confirmed {
		now := *backup
		now.Agent = volume.Agent
		now.VolumeID = volume.ID
		now.Deployment = v.Service(volume.Key).Current
		job, err := t.backupJob(ctx, v, &now, backup)
		if err != nil {
			return nil, err
		}
		job.Kind = service.TransferWAL
		job.WAL = backup.WAL
		order.Start = job
	}
	chunks := links{key: func(n int) string { return fmt.Sprintf("%s%08d", session.prefix, n) }, count: math.MaxInt, upload: true}
	status, err := t.send(ctx, &session.memory, volume.Agent, order, chunks)
	if err != nil && !session.confirmed { // the agent may have started, and must not start again with these names
		m.session = nil
	}
	session.confirmed = true
	return status, err
}

// awaitsWAL reports whether a restore waits for a running database to upload the WAL that it needs.
// A trial waits too, or the first one would test only the base.
func awaitsWAL(v *state.View, restore, backup *service.Transfer, now time.Time) bool {
	if !restore.Replay || !backup.Archiving() || v.Clock().Since(restore.StartedAt, now) > walWait {
		return false
	}
	needed := restore.StartedAt
	if !restore.At.IsZero() {
		needed = restore.At.Add(time.Second) // asynchronous commits are flushed later
	}
	s := v.Service(backup.Volume.Key)
	return s != nil && v.HealthyInstances(s) > 0 && backup.WAL.Until.Before(needed)
}

// listChunks notes the chunks of a backup's WAL, once for each restore and term.
func (t *term) listChunks(ctx context.Context, m *memory, backup *service.Transfer) error {
	if m.archive != nil {
		return nil
	}
	m.chunks = nil
	err := t.list(ctx, walPrefix(t.Prefix, backup), func(page []objectstore.Object) error {
		for _, o := range page {
			m.chunks = append(m.chunks, o.Key)
		}
		return nil
	})
	if err == nil {
		m.archive = backup.WAL
	}
	return err
}
