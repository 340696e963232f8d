// Package backups schedules and drives the transfers of volumes: backups, restores, trial restores, moves and upgrades.
// It also deletes expired backups and retained volumes.
// The state has every transfer, and orders to agents can be repeated, so a new leader continues them.
package backups

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"filippo.io/age"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/data/backupstatus"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/service"
)

// Store is the replicated state as the loop reads it.
type Store interface {
	View() *state.View
	Watch() *state.Watcher
}

// Sealer encrypts a value for the state.
type Sealer interface {
	Seal(ctx context.Context, tenant ci.TenantID, purpose string, plaintext []byte) (ci.Sealed, error)
}

// Vault holds the keys of backups and the secrets of services.
type Vault interface {
	Sealer
	Open(ctx context.Context, tenant ci.TenantID, purpose string, s ci.Sealed) ([]byte, error)
	OpenWith(ctx context.Context, key *ci.DataKey, tenant ci.TenantID, purpose string, s ci.Sealed) ([]byte, error)
	TransferCredentials(ctx context.Context, v *state.View, d *service.Deployment) (*ci.Credentials, error)
}

// NewKey returns a sealed age identity for one backup. It is sealed like a secret, so a rotation of the cluster's keys covers it.
func NewKey(ctx context.Context, vault Sealer, tenant ci.TenantID, backup string) (ci.Sealed, error) {
	identity, err := age.GenerateX25519Identity() //nolint:staticcheck // stored backups and released agents use X25519
	if err != nil {
		return ci.Sealed{}, err
	}
	return vault.Seal(ctx, tenant, service.BackupKeyPurpose(backup), []byte(identity.String()))
}

// Leader runs the loop.
type Leader struct {
	Store    Store
	Proposer state.Proposer
	Vault    Vault
	Bucket   objectstore.Bucket
	// Prefix starts the keys of all backups. It is outside t/, where lifecycle rules expire objects and agents can write.
	Prefix string
	// Order asks an agent. Its error is ci.Unavailable if the agent does not answer.
	Order func(context.Context, ci.AgentID, *service.TransferOrder) (*service.TransferStatus, error)
	Now   func() ci.ClusterTime
	Log   *slog.Logger
}

// job is a key of the loop: one transfer, the volumes of a service, or else the catalog.
type job struct {
	transfer string
	service  service.Key
}

// term is what the loop knows during one term of leadership.
type term struct {
	*Leader
	queue *reconcile.Queue[job]
	// memories maps the ID of a transfer to its memory.
	memories sync.Map
	// unreadable has the records of the catalog whose error has been logged.
	unreadable map[string]bool
	// reminded maps an overdue volume to the time of its last notification.
	reminded sync.Map
	// starting admits one start of a scheduled backup at a time, so that each sees the others on its host.
	starting chan struct{}
}

// remindEvery is how often an overdue backup is notified.
const remindEvery = 24 * time.Hour

// Run works until ctx ends. It runs on the leader only.
func (l *Leader) Run(ctx context.Context, loops *reconcile.Monitor) error {
	w := l.Store.Watch()
	defer w.Close()
	t := &term{Leader: l, unreadable: map[string]bool{}, starting: make(chan struct{}, 1)}
	t.queue = reconcile.New(reconcile.Config[job]{
		Name: "backups", Warning: "cannot advance a backup or restore; retrying", Log: l.Log,
		Workers: reconcile.ManyWorkers, MinBackoff: 250 * time.Millisecond, MaxBackoff: 10 * time.Second,
		Changed: w.C(), Enqueue: func() { t.enqueue(w.Changed()) },
		Reconcile: func(ctx context.Context, j job) (reconcile.Result, error) {
			if j == (job{}) {
				return t.importAll(ctx)
			}
			if j.transfer != "" {
				return t.advance(ctx, j.transfer)
			}
			return t.reconcile(ctx, j.service)
		},
	})
	return t.queue.Run(ctx, loops)
}

func (t *term) enqueue(c state.Changes) {
	v := t.Store.View()
	if c.All || slices.Contains(c.Tables, state.EnvironmentsTable) {
		t.queue.Add(job{})
	}
	if c.All || slices.Contains(c.Tables, state.HostsTable) || slices.ContainsFunc(c.Agents, state.DataOf(v).Evacuates) {
		for _, volume := range v.Volumes() {
			t.queue.Add(job{service: volume.Key})
		}
	}
	if c.All || slices.Contains(c.Tables, state.DataKeysTable) {
		for _, s := range v.Services() {
			t.queue.Add(job{service: s.Key})
		}
		for _, transfer := range state.DataOf(v).AllTransfers() {
			t.queue.Add(job{service: transfer.Volume.Key})
		}
	}
	for _, key := range c.Services {
		t.queue.Add(job{service: key})
		for _, row := range state.DataOf(v).DatabasesOf(key) { // their schedules belong to the owner
			t.queue.Add(job{service: row.Key})
		}
	}
}

func (t *term) reconcile(ctx context.Context, key service.Key) (reconcile.Result, error) {
	v, now := t.Store.View(), time.Now()
	for _, transfer := range state.DataOf(v).TransfersOf(key) {
		if !settled(v, transfer) {
			t.queue.Add(job{transfer: transfer.ID})
		}
	}
	s := plan(v, key, now)
	var problems error
	for _, op := range s.ops {
		problems = errors.Join(problems, t.apply(ctx, v, key, op))
	}
	for _, status := range s.overdue {
		problems = errors.Join(problems, t.remind(ctx, &status, now))
	}
	if s.wake.IsZero() {
		return reconcile.Done, problems
	}
	// Timers do not follow a change of the wall clock.
	return reconcile.After(min(max(s.wake.Sub(now), time.Millisecond), time.Hour)), problems
}

// apply completes and proposes an op of plan.
func (t *term) apply(ctx context.Context, v *state.View, key service.Key, op state.Op) (err error) {
	switch op := op.(type) {
	case *state.StartBackup:
		op.ID = id.New()
		tenant := v.ServiceOwner(key.Service)
		volume := v.Volume(key, op.Volume.Name)
		if volume != nil {
			tenant = volume.Tenant
		}
		op.Identity, err = NewKey(ctx, t.Vault, tenant, op.ID)
		if err != nil {
			return err
		}
		if op.Scheduled {
			return t.startScheduled(ctx, op)
		}
	case *state.StartMove:
		op.ID = id.New()
		op.Identity, err = NewKey(ctx, t.Vault, v.VolumesOf(key)[0].Tenant, op.ID)
		if err != nil {
			return err
		}
	case *state.StartTrial:
		op.ID = id.New()
	case *state.UpgradeDatabase:
		op.ID = id.New()
	case *state.StartRestore:
		op.ID = id.New()
		if err = t.propose(ctx, op); err == nil || reconcile.Temporary(err) || ci.KindOf(err) == ci.Conflict {
			return err
		}
		return t.propose(ctx, seedFailure(v.Deployment(key, v.Service(key).Target), err.Error()))
	}
	return t.propose(ctx, op)
}

// startScheduled proposes a scheduled backup, unless one that has started since the plan makes it wait.
func (t *term) startScheduled(ctx context.Context, op *state.StartBackup) error {
	t.starting <- struct{}{}
	defer func() { <-t.starting }()
	v := t.Store.View()
	if status := backupstatus.At(v, op.Volume); status != nil && status.Default && mustWait(v, status) {
		return nil
	}
	return t.propose(ctx, op)
}

func (t *term) remind(ctx context.Context, status *backupstatus.Status, now time.Time) error {
	if last, ok := t.reminded.Load(status.Volume); ok && last.(time.Time).After(status.Since()) && now.Sub(last.(time.Time)) < remindEvery {
		return nil
	}
	err := t.propose(ctx, &state.NotifyService{
		Key: status.Volume.Key.Owner(), Event: ci.NotifyBackupOverdue, Subject: status.Volume.String(), Message: status.Problem(now),
	})
	if err == nil {
		t.reminded.Store(status.Volume, now)
	}
	return err
}

func (t *term) propose(ctx context.Context, op state.Op) error {
	_, err := t.Proposer.Propose(ctx, state.Command{Actor: ci.System, Op: op})
	return err
}
