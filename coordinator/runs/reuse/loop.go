// Package reuse lets a step with skip_if_passed take over the result of an earlier attempt with the same inputs.
//
// The engine makes a ready step await a lookup. This loop computes the step's key, and commits a hit or the
// reason for a miss. When a step has executed, the loop computes the key again from what its attempt really got,
// and writes an entry to the index in the bucket. The index may be lost at any time: steps then execute.
package reuse

import (
	"context"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
)

const (
	// stepsPerRun bounds the concurrent lookups and saves of one run.
	stepsPerRun = 16
	// maxNote bounds the reason for a miss, in bytes.
	maxNote = 1 << 10
	// saveWait bounds how long a lookup waits for the result of a step that has just ended in another run.
	saveWait = 2 * time.Second
	// maxRemembered bounds the steps whose last agent is remembered.
	maxRemembered = 100_000
)

// Bucket is the part of the object store that the loop uses.
type Bucket interface {
	Get(ctx context.Context, key string, off, n int64) (io.ReadCloser, error)
	Put(ctx context.Context, key string, r io.Reader, size int64, opt objectstore.PutOptions) (string, error)
	List(ctx context.Context, prefix, after string) ([]objectstore.Object, error)
}

// Loop looks up and saves results on the leader.
type Loop struct {
	Store interface {
		View() *state.View
		Watch() *state.Watcher
	}
	Proposer state.Proposer
	Now      func() ci.ClusterTime
	Bucket   Bucket
	Root     string
	Log      *slog.Logger

	// Commit lists the files of a run's commit.
	Commit func(context.Context, *ci.Run) ([]File, error)
	// ClusterImage returns the digest that a run gets for an image of the cluster's registry.
	ClusterImage func(ctx context.Context, r *ci.Run, image string) (string, error)
	// RemoteImage returns the digest that a new host would get from another registry. A tenant may read its errors.
	RemoteImage func(ctx context.Context, image string, logins []ci.RegistryLogin) (string, error)
	// Logins returns a step's logins for other registries.
	Logins func(context.Context, *state.View, *ci.Run, *ci.Step, ci.ClusterTime) ([]ci.RegistryLogin, error)
	// Platforms returns the platforms on which the scheduler may place a step.
	Platforms func(*state.View, *ci.Run, *ci.Step) []string
	// Order sends an order to an agent.
	Order orders.SenderFunc
}

// term is what the loop knows during one term of leadership.
type term struct {
	*Loop
	trees          *trees
	lookups, saves *reconcile.Queue[ci.RunID]

	mu     sync.Mutex
	saving map[ci.RunID]*ci.Run // the runs with a step that awaits its save
	agents map[scope]ci.AgentID // that executed each step last
}

// Run reconciles until ctx ends.
func (l *Loop) Run(ctx context.Context, loops *reconcile.Monitor) error {
	w := l.Store.Watch()
	defer w.Close()
	t := &term{
		Loop: l, trees: newTrees(l),
		saving: map[ci.RunID]*ci.Run{}, agents: map[scope]ci.AgentID{},
	}
	t.saves = reconcile.New(reconcile.Config[ci.RunID]{
		Name: "result_saves", Warning: "cannot save the result of a step", Log: l.Log,
		Workers: reconcile.ManyWorkers, Reconcile: t.saveAll,
	})
	t.lookups = reconcile.New(reconcile.Config[ci.RunID]{
		Name: "result_lookups", Warning: "cannot look up the result of a step", Log: l.Log,
		Workers: reconcile.ManyWorkers, MaxBackoff: 5 * time.Second, Reconcile: t.lookUp,
		Changed: w.C(), Enqueue: func() { t.enqueue(w.Changed()) },
	})
	var g lifecycle.Group
	g.Add("saves", loops.Bind(t.saves.Run))
	g.Add("lookups", loops.Bind(t.lookups.Run))
	return g.Run(ctx)
}

// enqueue adds the saves before the lookups, which may have to wait for them.
func (t *term) enqueue(c state.Changes) {
	v := t.Store.View()
	if c.All {
		c.Runs = state.ReusingRuns(v)
	}
	for _, id := range c.Runs {
		if t.track(v, id) {
			t.saves.Add(id)
		}
	}
	for _, id := range c.Runs {
		r := v.Run(id)
		if r != nil && slices.ContainsFunc(r.Steps, (*ci.StepRun).AwaitsLookup) {
			t.lookups.Add(id)
		}
	}
}

// track notes whether a run has a step that awaits its save, and reports that.
func (t *term) track(v *state.View, id ci.RunID) bool {
	r := v.Run(id)
	awaits := r != nil && slices.ContainsFunc(r.Steps, (*ci.StepRun).AwaitsSave)
	t.mu.Lock()
	defer t.mu.Unlock()
	if awaits {
		t.saving[id] = r
	} else {
		delete(t.saving, id)
	}
	return awaits
}

// awaitSaves waits for the results of a step that had ended in other runs when r was created.
// A step ends before its log is uploaded, so a run that follows immediately would otherwise miss.
func (t *term) awaitSaves(ctx context.Context, r *ci.Run, step string) {
	ctx, cancel := context.WithTimeout(ctx, saveWait)
	defer cancel()
	for t.savesPending(r, step) {
		if !retry.Pause(ctx, 10*time.Millisecond) {
			return
		}
	}
}

func (t *term) savesPending(r *ci.Run, step string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, other := range t.saving {
		if other.ID == r.ID || other.Tenant != r.Tenant || other.WorkflowID() != r.WorkflowID() {
			continue
		}
		s := other.Step(step)
		if s != nil && s.AwaitsSave() && !s.FinishedAt.After(r.CreatedAt) {
			return true
		}
	}
	return false
}

func (t *term) noteAgent(v *state.View, r *ci.Run, step string, agent ci.AgentID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.agents) >= maxRemembered {
		clear(t.agents) // it is only a preference
	}
	t.agents[scopeOf(v, r, step, ci.TrustMember)] = agent
}

func (t *term) lastAgent(v *state.View, r *ci.Run, step string) ci.AgentID {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.agents[scopeOf(v, r, step, ci.TrustMember)]
}

func (t *term) index(v *state.View) index {
	secret := signer(v.Cluster().Seed).sum("reused results")
	return index{bucket: t.Bucket, root: t.Root, signer: signer(secret)}
}

func (t *term) propose(ctx context.Context, op state.Op) error {
	_, err := t.Proposer.Propose(ctx, state.Command{Actor: ci.System, Op: op})
	return err
}

// note returns an error as a text that the state can store.
func note(err error) string { return ci.Cut(strings.ToValidUTF8(err.Error(), "?"), maxNote) }
