package backups

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/internal/reconcile"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/objectstore"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// orderWait is how long an agent holds an order, and so how often progress is recorded.
	orderWait = 2 * time.Second
	// linksPerOrder covers 512 MiB. An agent that needs more answers early.
	linksPerOrder = 64
	linkLife      = 20 * time.Minute
	// silenceLimit is how long a transfer waits for an unreachable agent, and timeLimit how long it may take in all.
	silenceLimit, timeLimit = time.Minute, 24 * time.Hour
)

// settled reports whether a transfer needs no more work.
func settled(t *service.Transfer) bool {
	return t.State == service.TransferSucceeded || t.State == service.TransferFailed && t.Cleaned
}

// advance sends one order about an active transfer, or cleans up after one that has ended.
func (t *term) advance(ctx context.Context, id string) (reconcile.Result, error) {
	v := t.Store.View()
	transfer := state.DataOf(v).Transfer(id)
	if transfer == nil || !transfer.State.Active() {
		t.nextPart.Delete(id)
		return reconcile.Done, t.clean(ctx, transfer)
	}
	update := &state.UpdateTransfer{ID: id, State: service.TransferFailed, Progress: transfer.Progress}
	if update.Error = t.hopeless(v, transfer); update.Error != "" {
		return reconcile.Done, t.update(ctx, update)
	}
	status, err := t.ask(ctx, v, transfer)
	if err == nil && status.Done && status.Error == "" && transfer.IsBackup() {
		err = t.verify(ctx, transfer, status.Progress.Stored)
	}
	switch {
	case ctx.Err() != nil || reconcile.Temporary(err):
		return reconcile.Done, err
	case err != nil:
		update.Error = err.Error()
	case status.Error != "":
		update.Error = status.Error
	case status.Done:
		update.State, update.Progress = service.TransferSucceeded, status.Progress
	default:
		t.nextPart.Store(id, status.NextPart)
		update.State, update.Progress = service.TransferRunning, status.Progress
		if transfer.State == update.State && (transfer.Progress == update.Progress || time.Since(transfer.UpdatedAt) < orderWait/2) {
			return reconcile.After(10 * time.Millisecond), nil
		}
	}
	return reconcile.After(10 * time.Millisecond), t.update(ctx, update)
}

func (t *term) update(ctx context.Context, op *state.UpdateTransfer) error {
	if err := t.propose(ctx, op); ci.KindOf(err) != ci.Conflict {
		return err
	}
	return nil // it was canceled
}

// hopeless returns why an active transfer fails without its agent's report, or "".
func (t *term) hopeless(v *state.View, transfer *service.Transfer) string {
	switch a, s := v.Agent(transfer.Agent), v.Service(transfer.Volume.Key); {
	case a == nil || a.State == ci.AgentGone:
		return "agent " + transfer.AgentName + " has left the cluster"
	case a.Away() && t.Now().Sub(a.Seen) > silenceLimit:
		return "agent " + transfer.AgentName + " is unreachable"
	case s == nil || s.Removing:
		return "the service was removed"
	case time.Since(transfer.StartedAt) > timeLimit:
		return fmt.Sprintf("it did not finish within %s", timeLimit)
	}
	return ""
}

func (t *term) ask(ctx context.Context, v *state.View, transfer *service.Transfer) (_ *service.TransferStatus, err error) {
	data := state.DataOf(v)
	order := &service.TransferOrder{ID: transfer.ID, Wait: orderWait}
	if next, ok := t.nextPart.Load(transfer.ID); ok {
		order.FirstPart = next.(int)
	}
	backup, sign, end := transfer, t.Bucket.PutURL, order.FirstPart+linksPerOrder
	if transfer.IsBackup() {
		used, quota := data.Usage(transfer.Tenant)
		order.Limit = quota - used + transfer.Progress.Stored
		end = min(end, service.BackupParts(order.Limit)+1) // the agent takes a link before it finds that the part does not fit
		end = max(end, order.FirstPart+1)
	} else {
		backup, sign = data.Transfer(transfer.Source), t.Bucket.URL // it cannot be deleted during the restore
		end = min(end, service.BackupParts(backup.Progress.Stored))
	}
	for n := order.FirstPart; n < end; n++ {
		link, err := sign(ctx, part(t.Prefix, backup, n), linkLife)
		if err != nil {
			return nil, err
		}
		order.Links = append(order.Links, link)
	}
	if transfer.State == service.TransferPending {
		order.Wait /= 10
		if order.Start, err = t.job(ctx, v, transfer, backup); err != nil {
			return nil, err
		}
	}
	return t.Order(ctx, transfer.Agent, order)
}

// job describes a transfer to its agent. The agent of a backup gets only the public half of the key.
func (t *term) job(ctx context.Context, v *state.View, transfer, backup *service.Transfer) (*service.TransferJob, error) {
	data := state.DataOf(v)
	assignment, err := data.Assignment(transfer)
	if err != nil {
		return nil, err
	}
	d := v.Deployment(transfer.Volume.Key, transfer.Deployment)
	credentials, err := t.Vault.DeploymentCredentials(ctx, v, d)
	if err != nil {
		return nil, err
	}
	identity, err := openKey(ctx, t.Vault, backup)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(d.Config.Volumes, func(m service.Mount) bool { return m.Name == transfer.Volume.Name })
	job := &service.TransferJob{
		Assignment: assignment, Credentials: *credentials, Method: service.BackupMethod{Format: service.FormatFiles},
		Volume: service.VolumeMount{Mount: d.Config.Volumes[i], ID: transfer.VolumeID, MustExist: transfer.IsBackup()},
	}
	if backup.Format != service.FormatFiles {
		job.Method = data.Method(d, transfer.Volume.Name)
	}
	if transfer.IsBackup() {
		job.Recipient = identity.Recipient().String()
	} else {
		job.Identity, job.Stored = identity.String(), backup.Progress.Stored
	}
	return job, nil
}

// list calls visit with each page of a backup's objects.
func (t *term) list(ctx context.Context, backup *service.Transfer, visit func([]objectstore.Object) error) error {
	for after := ""; ; {
		page, err := t.Bucket.List(ctx, objects(t.Prefix, backup), after)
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
	err := t.list(ctx, backup, func(page []objectstore.Object) error {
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

// clean stops a failed transfer on its agent, and deletes the objects of a failed or deleted backup.
func (t *term) clean(ctx context.Context, transfer *service.Transfer) error {
	if transfer == nil || settled(transfer) {
		return nil
	}
	if transfer.State == service.TransferFailed {
		// An agent that does not answer abandons the transfer by itself. What it uploads until then goes with the record.
		_, _ = t.Order(ctx, transfer.Agent, &service.TransferOrder{ID: transfer.ID, Cancel: true, Wait: orderWait})
	}
	if transfer.IsBackup() {
		err := t.list(ctx, transfer, func(page []objectstore.Object) error {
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
