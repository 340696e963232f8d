package cloud

import (
	"context"
	"log/slog"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	callTimeout = 20 * time.Second
	retryPause  = time.Second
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
func (b *Buckets) Run(ctx context.Context) error {
	w := b.Source.Watch()
	defer w.Close()
	pending := map[service.Key]bool{}
	var retry <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-w.C():
		case <-retry:
			retry = nil
		}
		changes := w.Changed()
		if changes.All {
			for _, s := range b.Source.View().Services() {
				pending[s.Key] = true
			}
		}
		for _, key := range changes.Services {
			pending[key] = true
		}
		if retry != nil {
			continue
		}
		for key := range pending {
			if err := b.reconcile(ctx, key); err == nil {
				delete(pending, key)
			} else if ctx.Err() == nil {
				b.Log.WarnContext(ctx, "cannot create a service's bucket; retrying", "service", key, "error", err)
				retry = time.After(retryPause)
			}
		}
	}
}

// reconcile creates the buckets of a service's rollout, or fails that rollout. An error asks for a retry.
func (b *Buckets) reconcile(ctx context.Context, key service.Key) error {
	v := b.Source.View()
	s := v.Service(key)
	if s == nil || s.Target == 0 {
		return nil
	}
	d := v.Deployment(key, s.Target)
	for _, bucket := range v.MissingBuckets(d) {
		err := b.create(ctx, key, bucket)
		if ctx.Err() != nil || err != nil && ci.KindOf(err) == ci.Unavailable && b.Now().Sub(d.PhaseSince) < outageLimit {
			return err
		}
		if err != nil {
			reason := "resource " + bucket.Resource + ": " + err.Error()
			return b.propose(ctx, &state.EndDeployment{Key: key, Number: d.Number, Phase: service.PhaseFailed, Reason: reason})
		}
		if err := b.propose(ctx, &state.RecordBucket{Tenant: bucket.Tenant, Environment: bucket.Environment, Resource: bucket.Resource}); err != nil {
			return err
		}
	}
	return nil
}

func (b *Buckets) create(ctx context.Context, key service.Key, bucket service.Bucket) error {
	v := b.Source.View()
	if v.BucketCount(bucket.Tenant) >= service.MaxBuckets {
		return ci.Errorf(ci.Exhausted, "tenant %s has reached the limit of %d buckets", bucket.Tenant, service.MaxBuckets)
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	// A bucket is useless without credentials, and the deployment is where a user looks for the reason.
	if _, err := b.Issuer.Issue(ctx, v.CloudAccess(key)); err != nil {
		return err
	}
	return b.Issuer.Store.CreateBucket(ctx, bucket.Name)
}

func (b *Buckets) propose(ctx context.Context, op state.Op) error {
	return b.Proposer.ProposeAll(ctx, []state.Command{{Actor: ci.System, Op: op}})[0]
}
