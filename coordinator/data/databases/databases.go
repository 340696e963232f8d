// Package databases keeps a companion service running for each postgres or redis resource of a deployment.
package databases

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// returnPoll is how often a failed rollout checks whether it still waits for the previous server.
	returnPoll = 5 * time.Second
	// returnRestarts is how often that server may exit meanwhile.
	returnRestarts = 3
)

// Store is the replicated state as the loop reads it.
type Store interface {
	View() *state.View
	Watch() *state.Watcher
}

// Leader runs the loop. Its key is the key of an owner.
type Leader struct {
	Store    Store
	Proposer state.Proposer
	Seal     func(ctx context.Context, tenant ci.TenantID, purpose string, plaintext []byte) (ci.Sealed, error)
	Log      *slog.Logger
}

// Run works until ctx ends. It runs on the leader only.
func (l *Leader) Run(ctx context.Context, loops *reconcile.Monitor) error {
	w := l.Store.Watch()
	defer w.Close()
	var queue *reconcile.Queue[service.Key]
	queue = reconcile.New(reconcile.Config[service.Key]{
		Name: "databases", Warning: "cannot update a service's databases; retrying", Log: l.Log,
		Workers: 4, MinBackoff: 100 * time.Millisecond, MaxBackoff: 5 * time.Second,
		Changed: w.C(), Enqueue: func() { l.enqueue(queue, w.Changed()) },
		Reconcile: l.reconcile,
	})
	return queue.Run(ctx, loops)
}

func (l *Leader) enqueue(queue *reconcile.Queue[service.Key], c state.Changes) {
	if v := l.Store.View(); c.All {
		for _, s := range v.Services() {
			queue.Add(s.Key.Owner())
		}
		for _, row := range state.DataOf(v).Databases() {
			queue.Add(row.Key.Owner())
		}
	}
	for _, key := range c.Services {
		queue.Add(key.Owner())
	}
}

func (l *Leader) reconcile(ctx context.Context, owner service.Key) (reconcile.Result, error) {
	v := l.Store.View()
	ops, waits := plan(v, owner, time.Now())
	for _, op := range ops {
		deploy, deploys := op.(*state.DeployDatabase)
		if !deploys {
			if err := l.propose(ctx, op); err != nil {
				return reconcile.Done, err
			}
			continue
		}
		err := l.deploy(ctx, v.Service(owner).Tenant, deploy)
		if err != nil && !reconcile.Temporary(err) && ci.KindOf(err) != ci.Conflict && deploy.Deployment == v.Service(owner).Target {
			return reconcile.Done, l.propose(ctx, failure(owner, deploy.Deployment, deploy.Resource, err.Error()))
		}
		if err != nil {
			return reconcile.Done, err
		}
	}
	if waits {
		return reconcile.After(returnPoll), nil
	}
	return reconcile.Done, nil
}

func (l *Leader) deploy(ctx context.Context, tenant ci.TenantID, op *state.DeployDatabase) (err error) {
	op.ID = id.New()
	purpose := service.DatabasePasswordPurpose(op.Owner.Companion(op.Resource))
	if op.Password, err = l.Seal(ctx, tenant, purpose, []byte(rand.Text())); err != nil {
		return err
	}
	return l.propose(ctx, op)
}

func (l *Leader) propose(ctx context.Context, op state.Op) error {
	_, err := l.Proposer.Propose(ctx, state.Command{Actor: ci.System, Op: op})
	return err
}

func failure(owner service.Key, deployment int, resource, reason string) state.Op {
	return &state.EndDeployment{Key: owner, Number: deployment, Phase: service.PhaseFailed, Reason: "resource " + resource + ": " + reason}
}

// plan returns what the databases of an owner need next. A DeployDatabase lacks its ID and password.
// waits says that the result depends on the time.
func plan(v *state.View, owner service.Key, now time.Time) (ops []state.Op, waits bool) {
	data := state.DataOf(v)
	for _, row := range data.DatabasesOf(owner) {
		switch s := v.Service(row.Key); {
		case s == nil && len(v.VolumesOf(row.Key)) == 0:
			ops = append(ops, &state.ForgetDatabase{Key: row.Key})
		case s != nil && !s.Removing && data.Wanted(owner, row.Key.Resource()) == nil:
			ops = append(ops, &state.RemoveService{Key: row.Key, Reason: "no deployment of " + owner.Service + " has the resource"})
		}
	}
	s := v.Service(owner)
	if s == nil || s.Target == 0 {
		return ops, false
	}
	target := v.Deployment(owner, s.Target)
	for _, db := range target.Config.Databases {
		companion := v.Service(owner.Companion(db.Name))
		failed := data.FailedFor(target, &db)
		switch {
		case failed != nil && returning(v, companion, failed, now):
			return ops, true
		case failed != nil:
			reason := fmt.Sprintf("its deployment %s: %s", failed.Phase, failed.Reason)
			if companion.Current != 0 && v.HealthyInstances(companion) == 0 {
				reason = "it is down, and " + reason
			}
			return append(ops, failure(owner, target.Number, db.Name, reason)), false
		case !data.Outdated(target, &db), companion != nil && companion.Removing:
		default:
			ops = append(ops, &state.DeployDatabase{Owner: owner, Deployment: target.Number, Resource: db.Name})
		}
	}
	return ops, false
}

// returning reports whether the previous server of a database is still starting after a deployment has failed.
func returning(v *state.View, s *service.Service, failed *service.Deployment, now time.Time) bool {
	volume := v.Volume(s.Key, service.DatabaseVolume)
	if s.Current == 0 || volume == nil || !state.DataOf(v).Reachable(volume.Agent) {
		return false
	}
	for _, in := range s.Instances {
		if in.Deployment != s.Current || in.Task || in.Want != service.WantRun {
			continue
		}
		serves := in.Serves() && in.Status.Routed
		if serves || in.Status.State == service.StateFailed || in.Status.Restarts >= returnRestarts {
			return false
		}
	}
	return v.Clock().Since(failed.FinishedAt, now) < failed.Config.Health.Deadline
}
