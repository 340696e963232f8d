package cloud

import (
	"context"
	"log/slog"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	callTimeout = 20 * time.Second
	// outageLimit is how long a deployment waits for an unavailable store before it fails.
	outageLimit = time.Minute
)

// Source is the replicated state as the loop reads it.
type Source interface {
	View() *state.View
	Watch() *state.Watcher
}

// Proposer commits commands and returns the error of each.
type Proposer interface {
	ProposeAll(ctx context.Context, cmds []state.Command) []error
}

// Buckets creates the buckets that deployments wait for. A bucket's name follows from
// the state and creating it is idempotent, so a new leader simply repeats unrecorded work.
type Buckets struct {
	Source   Source
	Proposer Proposer
	Issuer   *Issuer
	Now      func() ci.ClusterTime
	Log      *slog.Logger
}

// Run works until ctx ends. It runs on the leader only.
func (b *Buckets) Run(ctx context.Context, loops *reconcile.Monitor) error {
	w := b.Source.Watch()
	defer w.Close()
	var queue *reconcile.Queue[service.Key]
	queue = reconcile.New(reconcile.Config[service.Key]{
		Name: "buckets", Warning: "cannot create a service's bucket; retrying", Log: b.Log,
		// One worker, because services share buckets and a tenant's quota.
		Workers: 1, MinBackoff: time.Second, MaxBackoff: 4 * time.Second,
		Changed: w.C(), Enqueue: func() { b.enqueue(queue, w.Changed()) },
		Reconcile: b.reconcile,
	})
	return queue.Run(ctx, loops)
}

// enqueue adds the services that a change concerns.
func (b *Buckets) enqueue(queue *reconcile.Queue[service.Key], c state.Changes) {
	if c.All {
		for _, s := range b.Source.View().Services() {
			queue.Add(s.Key)
		}
	}
	for _, key := range c.Services {
		queue.Add(key)
	}
}

// reconcile creates the buckets of a service's rollout, or fails that rollout.
func (b *Buckets) reconcile(ctx context.Context, key service.Key) (reconcile.Result, error) {
	v := b.Source.View()
	s := v.Service(key)
	if s == nil || s.Target == 0 {
		return reconcile.Done, nil
	}
	d := v.Deployment(key, s.Target)
	for _, bucket := range v.MissingBuckets(d) {
		err := b.create(ctx, v, key, bucket)
		if ctx.Err() != nil || reconcile.Temporary(err) && b.Now().Sub(d.PhaseSince) < outageLimit {
			return reconcile.Done, err
		}
		if err != nil {
			reason := "resource " + bucket.Resource + ": " + err.Error()
			end := &state.EndDeployment{Key: key, Number: d.Number, Phase: service.PhaseFailed, Reason: reason}
			return reconcile.Done, b.propose(ctx, end)
		}
	}
	return reconcile.Done, nil
}

// create creates a bucket and records it.
func (b *Buckets) create(ctx context.Context, v *state.View, key service.Key, bucket service.Bucket) error {
	if b.Source.View().BucketCount(bucket.Tenant) >= service.MaxBuckets {
		return ci.Errorf(ci.Exhausted, "tenant %s has reached the limit of %d buckets", bucket.Tenant, service.MaxBuckets)
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	// A bucket is useless without credentials, and the deployment is where a user looks for the reason.
	access := v.CloudAccess(key)
	if _, err := b.Issuer.Issue(ctx, access); err != nil {
		return err
	}
	var err error
	if access.Account.Role != "" {
		err = b.Issuer.Accounts.CreateBucket(ctx, key.Environment, access.Account, bucket.Name)
	} else {
		err = b.Issuer.Store.CreateBucket(ctx, bucket.Name)
	}
	if err != nil {
		return err
	}
	return b.propose(ctx, &state.RecordBucket{
		Tenant: bucket.Tenant, Environment: bucket.Environment, Resource: bucket.Resource, Location: bucket.Location,
		Bucket: bucket.Name, Services: bucket.Services, Shared: bucket.Shared,
	})
}

func (b *Buckets) propose(ctx context.Context, op state.Op) error {
	return b.Proposer.ProposeAll(ctx, []state.Command{{Actor: ci.System, Op: op}})[0]
}
