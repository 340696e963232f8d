package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// orderWait is how long an agent holds an order, and so how often progress is recorded.
	orderWait = 2 * time.Second
	// pollPause separates two orders.
	pollPause = 10 * time.Millisecond
	// linksPerOrder covers 512 MiB. An agent that needs more answers early.
	linksPerOrder = 64
	linkLife      = 20 * time.Minute
	// silenceLimit is how long a transfer waits for an unreachable agent, and timeLimit how long it may take in all.
	silenceLimit, timeLimit = time.Minute, 24 * time.Hour
)

// memory is what a term knows about a transfer beyond the state. Only the transfer's own job uses it.
type memory struct {
	// nextPart is the first link that each agent needs.
	nextPart map[ci.AgentID]int
	// chunks are the objects of WAL that a restore reads. They have at least what archive says.
	chunks  []string
	archive *service.WALArchive
	session *walSession
}

func (t *term) memoryOf(id string) *memory {
	m, _ := t.memories.LoadOrStore(id, &memory{})
	return m.(*memory)
}

// needsCleaning reports whether a transfer that has ended may have left objects or a job behind.
func needsCleaning(t *service.Transfer) bool {
	leavesNothing := t.State == service.TransferFailed || t.Move != nil
	return t.State == service.TransferDeleting || (leavesNothing && !t.Cleaned)
}

// settled reports whether a transfer needs no more work.
func settled(v *state.View, t *service.Transfer) bool {
	return !t.State.Active() && !t.Archiving() && !needsCleaning(t) && !state.DataOf(v).Uncataloged(t)
}

// advance takes the next step of a transfer.
func (t *term) advance(ctx context.Context, id string) (reconcile.Result, error) {
	v := t.Store.View()
	transfer := state.DataOf(v).Transfer(id)
	if transfer != nil && transfer.State.Active() {
		err := t.drive(ctx, v, transfer)
		if err != nil { // this bounds the backoff
			return reconcile.After(time.Second), err
		}
		return reconcile.After(pollPause), nil
	}
	var catalogErr error
	if transfer != nil && state.DataOf(v).Uncataloged(transfer) {
		limited, cancel := context.WithTimeout(ctx, 10*time.Second)
		catalogErr = t.writeRecord(limited, v, transfer)
		cancel()
	}
	if transfer.Archiving() {
		result, err := t.advanceWAL(ctx, v, transfer)
		return result, errors.Join(catalogErr, err)
	}
	if session := t.memoryOf(id).session; session != nil {
		t.cancel(ctx, session.agent, session.id)
	}
	t.memories.Delete(id)
	if transfer != nil && needsCleaning(transfer) {
		return reconcile.Done, t.clean(ctx, transfer)
	}
	return reconcile.Done, catalogErr
}

// drive sends one round of orders about an active transfer, and records the result.
func (t *term) drive(ctx context.Context, v *state.View, transfer *service.Transfer) error {
	if state.DataOf(v).Stranded(transfer) && t.propose(ctx, &state.RelocateRestore{ID: transfer.ID, VolumeID: id.New()}) == nil {
		return nil
	}
	update := &state.UpdateTransfer{ID: transfer.ID, State: service.TransferRunning, Progress: transfer.Progress, Error: t.hopeless(v, transfer)}
	var err error
	switch {
	case update.Error != "":
		update.Inconclusive = transfer.Kind == service.TransferVerify
	case transfer.Kind == service.TransferMove:
		err = t.advanceMove(ctx, v, transfer, update)
	case transfer.Kind == service.TransferUpgrade:
		err = t.advanceUpgrade(ctx, v, transfer, update)
	case transfer.State == service.TransferPending && awaitsWAL(v, transfer, state.DataOf(v).Transfer(transfer.Source), time.Now()):
		return nil
	default:
		err = t.advanceStream(ctx, v, transfer, update)
	}
	if ctx.Err() != nil || reconcile.Temporary(err) {
		return err
	}
	if err != nil {
		update.Error = err.Error()
	}
	if update.Error != "" {
		update.State = service.TransferFailed
	}
	progressed := transfer.Progress != update.Progress && time.Since(transfer.UpdatedAt).Abs() >= orderWait/2
	if transfer.State == update.State && update.Pass == 0 && !progressed {
		return nil
	}
	return t.update(ctx, update)
}

func (t *term) update(ctx context.Context, op state.Op) error {
	if err := t.propose(ctx, op); ci.KindOf(err) != ci.Conflict {
		return err
	}
	return nil // it was canceled
}

// hopeless returns why an active transfer fails without its agent's report, or "".
func (t *term) hopeless(v *state.View, transfer *service.Transfer) string {
	lost := func(id ci.AgentID, name string) string {
		switch a := v.Agent(id); {
		case a == nil || a.State == ci.AgentGone:
			return "agent " + name + " has left the cluster"
		case a.Away() && t.Now().Sub(a.Seen) > silenceLimit:
			return "agent " + name + " is unreachable"
		}
		return ""
	}
	switch s, move := v.Service(transfer.Volume.Key), transfer.Move; {
	case v.Clock().Since(transfer.StartedAt, time.Now()) > timeLimit:
		return fmt.Sprintf("it did not finish within %s", timeLimit)
	case move != nil && transfer.Pass.Final && v.Clock().Since(transfer.Pass.Since, time.Now()) > finalPassLimit(v, transfer):
		return fmt.Sprintf("the last changes were not copied within %s", finalPassLimit(v, transfer).Round(time.Second))
	case move != nil:
		return cmp.Or(lost(move.From, move.FromName), lost(transfer.Agent, transfer.AgentName))
	case transfer.Deployment == 0: // it needs no service
	case s == nil || s.Removing:
		return "the service was removed"
	case transfer.Kind == service.TransferUpgrade && s.Target != transfer.Deployment:
		return "its deployment was canceled"
	}
	return lost(transfer.Agent, transfer.AgentName)
}

// links are the numbered objects that an agent may upload or download.
type links struct {
	key    func(n int) string
	count  int
	upload bool
}

// send adds the next links to an order, and sends it.
func (t *term) send(ctx context.Context, m *memory, agent ci.AgentID, order *service.TransferOrder, l links) (*service.TransferStatus, error) {
	if m.nextPart == nil {
		m.nextPart = map[ci.AgentID]int{}
	}
	order.FirstPart = m.nextPart[agent]
	sign := t.Bucket.URL
	end := min(order.FirstPart+linksPerOrder, l.count)
	if l.upload {
		sign = t.Bucket.PutURL
		end = max(end, order.FirstPart+1) // the agent takes a link before it finds that the part does not fit
	}
	for n := order.FirstPart; n < end; n++ {
		link, err := sign(ctx, l.key(n), linkLife)
		if err != nil {
			return nil, err
		}
		order.Links = append(order.Links, link)
	}
	if order.Start != nil {
		order.Wait /= 10
	}
	status, err := t.Order(ctx, agent, order)
	if err == nil {
		m.nextPart[agent] = status.NextPart
	}
	return status, err
}

// advanceStream sends one order about a backup, a restore or a trial restore.
func (t *term) advanceStream(ctx context.Context, v *state.View, transfer *service.Transfer, update *state.UpdateTransfer) (err error) {
	data := state.DataOf(v)
	m := t.memoryOf(transfer.ID)
	order := &service.TransferOrder{ID: transfer.ID, Wait: orderWait}
	backup := cmp.Or(data.Transfer(transfer.Source), transfer) // it cannot be deleted while it is read
	if transfer.Replay {
		if err := t.listChunks(ctx, m, backup); err != nil {
			return err
		}
	}
	parts := service.BackupParts(backup.Progress.Stored)
	l := links{count: parts + len(m.chunks), upload: transfer.IsBackup()}
	l.key = func(n int) string {
		if l.upload || n < parts {
			return part(t.Prefix, backup, n)
		}
		return m.chunks[n-parts]
	}
	if l.upload {
		used, quota := data.Usage(transfer.Tenant)
		order.Limit = quota - used + transfer.Progress.Stored
		l.count = service.BackupParts(order.Limit) + 1
	}
	if transfer.State == service.TransferPending {
		order.Start, err = t.backupJob(ctx, v, transfer, backup)
		if err != nil {
			return err
		}
		order.Start.WAL = m.archive
		order.Start.Chunks = len(m.chunks)
	}
	status, err := t.send(ctx, m, transfer.Agent, order, l)
	if err != nil {
		return err
	}
	copyStatus(update, status)
	if update.Error != "" && transfer.Replaces() && !status.Interrupted {
		update.Error = otherReader(v, transfer, backup) + update.Error
	}
	update.Inconclusive = status.Interrupted && transfer.Kind == service.TransferVerify
	if update.State == service.TransferSucceeded && l.upload {
		return t.verify(ctx, transfer, status.Progress.Stored)
	}
	return nil
}

// otherReader starts the error of a restore with the flag that would read the backup differently, if there is one.
func otherReader(v *state.View, restore, backup *service.Transfer) string {
	used := v.Deployment(restore.Volume.Key, restore.Deployment)
	switch {
	case restore.Setup != nil && v.Service(restore.Volume.Key) != nil:
		return "with the backup's own image and commands (see --using current): "
	case used != nil && backup.Volume == restore.Volume && backup.Setup != nil && backup.Setup.Release.ID != used.Release:
		return "with the current image and commands (see --using backup): "
	}
	return ""
}

func copyStatus(update *state.UpdateTransfer, status *service.TransferStatus) {
	update.Error = status.Error
	if status.Error != "" {
		return
	}
	update.Progress = status.Progress
	if status.Done {
		update.State = service.TransferSucceeded
		update.Warning = status.Warning
		update.Amended = status.Amended
		update.WAL = status.WAL
	}
}

// list calls visit with each page of the objects below a prefix.
func (t *term) list(ctx context.Context, prefix string, visit func([]objectstore.Object) error) error {
	for after := ""; ; {
		page, err := t.Bucket.List(ctx, prefix, after)
		if err != nil || len(page) == 0 {
			return err
		}
		if err := visit(page); err != nil || len(page) < objectstore.ListPage {
			return err
		}
		after = page[len(page)-1].Key
	}
}

// verify checks that the bucket has exactly the parts that an agent reports.
func (t *term) verify(ctx context.Context, backup *service.Transfer, stored int64) error {
	n, left, intact := 0, stored, true
	err := t.list(ctx, objects(t.Prefix, backup), func(page []objectstore.Object) error {
		for _, o := range page {
			intact = intact && o.Key == part(t.Prefix, backup, n) && o.Size == min(left, service.BackupPartSize)
			n, left = n+1, left-o.Size
		}
		return nil
	})
	if err == nil && (!intact || left != 0 || stored <= 0) {
		return ci.Errorf(ci.Invalid, "the agent uploaded %d bytes, and the bucket has %d in %d parts", stored, stored-left, n)
	}
	return err
}

// cancel is best effort. An agent that does not answer abandons the job by itself. What it uploads until then goes with the record.
func (t *term) cancel(ctx context.Context, agent ci.AgentID, job string) {
	_, _ = t.Order(ctx, agent, &service.TransferOrder{ID: job, Cancel: true, Wait: orderWait})
}

// clean stops a failed transfer on its agents, and deletes the objects of a move or of a failed or deleted backup.
func (t *term) clean(ctx context.Context, transfer *service.Transfer) error {
	failed := transfer.State == service.TransferFailed
	if failed {
		t.cancel(ctx, transfer.Agent, transfer.ID)
	}
	if failed && transfer.Move != nil {
		t.cancel(ctx, transfer.Move.From, transfer.ID)
	}
	if failed && transfer.IsBackup() { // it may have succeeded after the snapshot from which the cluster was restored
		if found, err := t.importRecord(ctx, transfer.ID); found || err != nil {
			return err
		}
	} else if transfer.IsBackup() {
		if err := t.Bucket.Delete(ctx, t.recordKey(transfer.ID)); err != nil {
			return err
		}
	}
	if transfer.IsBackup() || transfer.Move != nil {
		err := t.list(ctx, objects(t.Prefix, transfer), func(page []objectstore.Object) error {
			keys := make([]string, len(page))
			for i, o := range page {
				keys[i] = o.Key
			}
			return t.Bucket.Delete(ctx, keys...)
		})
		if err != nil {
			return err
		}
	}
	return t.propose(ctx, &state.CleanTransfer{ID: transfer.ID})
}
