package stacks

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	callTimeout  = 30 * time.Second
	pollInterval = 3 * time.Second
)

// Remote is a stack as CloudFormation describes it. Status is empty if the stack does not exist.
type Remote struct {
	Status  string
	Reason  string
	Outputs map[string]string
}

func (r *Remote) busy() bool { return strings.HasSuffix(r.Status, "_IN_PROGRESS") }

func (r *Remote) succeeded() bool {
	return r.Status == "CREATE_COMPLETE" || r.Status == "UPDATE_COMPLETE"
}

// creationFailed reports whether the creation failed. Such a stack can only be deleted.
func (r *Remote) creationFailed() bool {
	return r.Status == "ROLLBACK_COMPLETE" || r.Status == "ROLLBACK_FAILED"
}

// Backend changes stacks. Each call starts an operation, which Describe then follows.
type Backend interface {
	Describe(ctx context.Context, name string) (Remote, error)
	Create(ctx context.Context, s *service.Stack) error
	Update(ctx context.Context, s *service.Stack) (changed bool, err error)
	Delete(ctx context.Context, name string) error
}

// Loop gives rollouts their stacks. Every call to the backend can be repeated, so a new leader
// continues from the state and from what CloudFormation describes.
type Loop struct {
	Store    *state.Store
	Proposer interface {
		ProposeAll(ctx context.Context, cmds []state.Command) []error
	}
	// Backend returns the backend for an environment's account.
	Backend func(ctx context.Context, environment string, account service.AWSAccount) (Backend, error)
	// CheckAccess returns why a service cannot get credentials, or nil.
	CheckAccess func(ctx context.Context, a service.CloudAccess) error
	Log         *slog.Logger
}

// Run works until ctx ends. It runs on the leader only.
func (l *Loop) Run(ctx context.Context, loops *reconcile.Monitor) error {
	w := l.Store.Watch()
	defer w.Close()
	var queue *reconcile.Queue[service.StackKey]
	queue = reconcile.New(reconcile.Config[service.StackKey]{
		Name: "stacks", Warning: "cannot change a service's stack; retrying", Log: l.Log,
		Workers: 4, MinBackoff: time.Second, MaxBackoff: time.Minute,
		Changed: w.C(), Enqueue: func() { l.enqueue(queue, w.Changed()) },
		Reconcile: l.reconcile,
	})
	return queue.Run(ctx, loops)
}

func (l *Loop) enqueue(queue *reconcile.Queue[service.StackKey], c state.Changes) {
	v := l.Store.View()
	stacks, keys := state.StacksOf(v), c.Services
	if c.All {
		for _, s := range v.Services() {
			keys = append(keys, s.Key)
		}
	}
	for _, key := range keys {
		if s := v.Service(key); s != nil && s.Target != 0 {
			d := v.Deployment(key, s.Target)
			for _, r := range d.Config.Stacks {
				// A change in progress is polled, so that a busy service does not hasten the calls.
				if k := service.StackKeyOf(d, r.Name); stacks.Get(k) == nil || stacks.Get(k).Change == nil {
					queue.Add(k)
				}
			}
		}
	}
	if c.All || slices.Contains(c.Tables, state.StacksTable) {
		for _, s := range stacks.All() {
			if s.Deleting && s.Status == "" || c.All && (s.Deleting || s.Change != nil) {
				queue.Add(s.Key)
			}
		}
	}
}

func (l *Loop) reconcile(ctx context.Context, key service.StackKey) (reconcile.Result, error) {
	if s := state.StacksOf(l.Store.View()).Get(key); s == nil || s.Change == nil && !s.Deleting {
		if err := l.begin(ctx, key); err != nil {
			return reconcile.Done, err
		}
	}
	old := state.StacksOf(l.Store.View()).Get(key)
	if old == nil || old.Change == nil && !old.Deleting {
		if oldestRollout(l.Store.View(), key) != nil { // another sandbox may be waiting for its turn
			return reconcile.After(pollInterval), nil
		}
		return reconcile.Done, nil
	}
	op := &state.RecordStack{Stack: *old}
	s := &op.Stack
	s.Error = ""
	err := l.advance(ctx, op)
	if ctx.Err() != nil {
		return reconcile.Done, ctx.Err()
	}
	if err != nil {
		s.Error = ci.Cut(err.Error(), service.MaxMessage)
	}
	if err != nil && !reconcile.Temporary(err) {
		if s.Change != nil {
			s.FailedFor = s.Change.Deployment
		}
		s.Change, s.Deleting, err = nil, false, nil
	}
	if op.Gone || s.Change != old.Change || s.Deleting != old.Deleting || s.Status != old.Status || s.Error != old.Error {
		err = cmp.Or(l.propose(ctx, op), err)
	}
	return reconcile.After(pollInterval), err
}

// begin starts the change that the oldest waiting rollout needs, or fails that rollout.
func (l *Loop) begin(ctx context.Context, key service.StackKey) error {
	v := l.Store.View()
	d := oldestRollout(v, key)
	if d == nil {
		return nil
	}
	reason := ""
	if s := state.StacksOf(v).Get(key); s != nil && s.FailedFor == d.ID {
		reason = s.Error
	} else if state.StacksOf(v).Ready(d, request(d, key.Resource)) {
		return nil
	} else if err := l.propose(ctx, &state.ChangeStack{Key: d.Key, Deployment: d.Number, Resource: key.Resource}); err == nil || reconcile.Temporary(err) {
		return err
	} else {
		reason = err.Error()
	}
	reason = "resource " + key.Resource + ": " + reason
	return l.propose(ctx, &state.EndDeployment{Key: d.Key, Number: d.Number, Phase: service.PhaseFailed, Reason: reason})
}

// oldestRollout returns the deployment that decides a stack's parameters. Sandboxes share a stack, and take turns.
func oldestRollout(v *state.View, key service.StackKey) (oldest *service.Deployment) {
	for _, s := range state.StacksOf(v).Users(key) {
		d := v.Deployment(s.Key, s.Target)
		waits := d != nil && request(d, key.Resource).Name != "" && (d.Phase == service.PhasePulling || d.Phase == service.PhaseWorkflow)
		if waits && (oldest == nil || d.StartedAt.Before(oldest.StartedAt)) {
			oldest = d
		}
	}
	return oldest
}

func request(d *service.Deployment, name string) service.StackRequest {
	if i := slices.IndexFunc(d.Config.Stacks, func(r service.StackRequest) bool { return r.Name == name }); i >= 0 {
		return d.Config.Stacks[i]
	}
	return service.StackRequest{}
}

// advance takes one step of a change or deletion, and notes the result in op.
func (l *Loop) advance(ctx context.Context, op *state.RecordStack) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	s := &op.Stack
	backend, err := l.backendOf(ctx, s)
	if err != nil {
		return err
	}
	remote, err := backend.Describe(ctx, s.Name)
	if err != nil {
		return err
	}
	action := decide(s, &remote)
	s.Status = remote.Status
	switch action {
	case wait:
	case forget:
		op.Gone = true
	case remove:
		if err = backend.Delete(ctx, s.Name); err == nil {
			s.Status = deleteInProgress
		}
	case create:
		if err = backend.Create(ctx, s); err == nil {
			markSent(s, "CREATE_IN_PROGRESS")
		}
	case update:
		var changed bool
		if changed, err = backend.Update(ctx, s); err == nil && changed {
			markSent(s, "UPDATE_IN_PROGRESS")
		} else if err == nil {
			err = l.finish(ctx, s, &remote)
		}
	case finish:
		err = l.finish(ctx, s, &remote)
	case lost:
		s.Applied = ""
		err = ci.Errorf(ci.NotFound, "stack %s no longer exists in CloudFormation; deploy without the resource, and ask an "+
			"administrator to run `slipway resource rm %s`", s.Name, s.Key)
	case fail:
		err = ci.Errorf(ci.Invalid, "CloudFormation reports %s: %s", remote.Status, cmp.Or(remote.Reason, "it gives no reason"))
	}
	return err
}

// backendOf never looks for a stack in another account, where a missing stack would count as deleted.
func (l *Loop) backendOf(ctx context.Context, s *service.Stack) (Backend, error) {
	account := state.AWSAccountOf(l.Store.View(), s.Key.Environment)
	if account.Location() != s.Location {
		return nil, ci.Errorf(ci.Conflict, "stack %s is in %s, and environment %s uses %s", s.Name, s.Location, s.Key.Environment, account.Location())
	}
	return l.Backend(ctx, s.Key.Environment, account)
}

func markSent(s *service.Stack, status string) {
	change := *s.Change
	change.Sent = true
	s.Change, s.Status = &change, status
}

// finish records a change that succeeded. The service keeps its earlier permissions if it cannot get the new ones.
func (l *Loop) finish(ctx context.Context, s *service.Stack, remote *Remote) error {
	change := s.Change
	s.Created, s.Applied, s.Params, s.Outputs = true, "", change.Params, remote.Outputs
	grants, err := resolvePolicy(change.Type.Policy, remote.Outputs)
	if err != nil {
		return err
	}
	v := l.Store.View()
	if d := oldestRollout(v, s.Key); d != nil && len(grants) > 0 {
		access := v.CloudAccess(d.Key)
		access.Grants = service.MergeGrants(append(access.Grants, grants...))
		if err := l.CheckAccess(ctx, access); err != nil {
			return err
		}
	}
	s.Applied, s.Grants, s.Change = change.Type.Digest(change.Params), grants, nil
	return nil
}

func (l *Loop) propose(ctx context.Context, op state.Op) error {
	return l.Proposer.ProposeAll(ctx, []state.Command{{Actor: ci.System, Op: op}})[0]
}
