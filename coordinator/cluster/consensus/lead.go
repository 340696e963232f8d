package consensus

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
)

// errTermEnded is the cancellation cause of a term's context.
var errTermEnded = errors.New("this coordinator's term as leader has ended")

// term is one period of leadership. It is published to proposers and to Lead after a barrier has applied all
// earlier entries and the cluster ID has been checked. It ends, and fails the queued commands, when Raft
// loses leadership or starts another term.
type term struct {
	number uint64 // Raft's term number
	ctx    context.Context
	cancel context.CancelCauseFunc
	done   chan struct{} // closed when the term's goroutine has returned

	base  ci.ClusterTime // the state's cluster time when the term began
	start time.Time      // with its monotonic reading
}

func (t *term) now() ci.ClusterTime { return t.base.Add(time.Since(t.start)) }

type termKey struct{}

// termOf returns the term that ctx is bound to, or nil.
func termOf(ctx context.Context) *term {
	t, _ := ctx.Value(termKey{}).(*term)
	return t
}

// InTerm binds ctx to this node's current term: a Propose or Verify with it succeeds only in that term. It
// returns false if this node is not the leader, or if ctx is already bound to an earlier term.
func (n *Node) InTerm(ctx context.Context) (bound context.Context, ok bool) {
	current, _ := n.terms.get()
	if t := termOf(ctx); current == nil || t != nil && t != current {
		return ctx, false
	}
	return context.WithValue(ctx, termKey{}, current), true
}

// Term returns the number of the term that ctx is bound to, or else Raft's current term.
func (n *Node) Term(ctx context.Context) uint64 {
	bound := termOf(ctx)
	if bound != nil {
		return bound.number
	}
	return n.raft.CurrentTerm()
}

// terms publishes the current term.
type terms struct {
	mu      sync.Mutex
	current *term
	changed chan struct{} // closed at the next change
}

func newTerms() *terms { return &terms{changed: make(chan struct{})} }

func (t *terms) get() (current *term, changed <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.current, t.changed
}

func (t *terms) set(current *term) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.current = current
	t.notifyLocked()
}

// notify wakes all goroutines that wait for a change.
func (t *terms) notify() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.notifyLocked()
}

func (t *terms) notifyLocked() {
	close(t.changed)
	t.changed = make(chan struct{})
}

// lead runs fn once in each term, one after another.
func (t *terms) lead(ctx context.Context, log *slog.Logger, fn func(ctx context.Context) error) error {
	var last *term
	for ctx.Err() == nil {
		current, changed := t.get()
		if current == nil || current == last {
			select {
			case <-changed:
			case <-ctx.Done():
			}
			continue
		}
		last = current
		if err := runInTerm(ctx, current, log, fn); err != nil {
			return err
		}
	}
	return nil
}

func runInTerm(ctx context.Context, t *term, log *slog.Logger, fn func(ctx context.Context) error) error {
	own, cancel := context.WithCancelCause(context.WithValue(ctx, termKey{}, t))
	defer cancel(nil)
	stop := context.AfterFunc(t.ctx, func() { cancel(errTermEnded) })
	defer stop()
	err := fn(own)
	switch {
	case err == nil || own.Err() != nil && (errors.Is(err, context.Canceled) || errors.Is(err, errTermEnded)):
		return nil
	case ctx.Err() == nil && own.Err() != nil:
		// The end of the term probably caused the error. The next term runs fn again.
		log.Warn("a leader task returned an error at the end of the term", "term", t.number, "err", err)
		return nil
	default:
		return fmt.Errorf("a leader task failed: %w", err)
	}
}

// Lead runs fn once in each term in which this node is the leader, and returns nil when ctx ends. Calls never
// overlap, and each begins after the node has applied everything that earlier leaders committed. The context
// of fn is bound to the term and ends with it, so its proposals are never forwarded to a later leader.
//
// If fn returns nil, Lead waits for the next term. If fn fails during its term, Lead returns the error,
// because a node that does not run the leader's work must not remain the leader.
func (n *Node) Lead(ctx context.Context, fn func(ctx context.Context) error) error {
	return n.terms.lead(ctx, n.cfg.Log, fn)
}

// watchTerms begins and ends this node's terms.
//
// LeaderCh holds only its last value, so losing and regaining leadership can arrive as a single true. The
// loop therefore uses the channel only as a wake-up, and reads Raft's state and term number.
func (n *Node) watchTerms(ctx context.Context) {
	var current *term
	end := func() {
		if current != nil {
			current.cancel(errTermEnded)
			<-current.done
			current = nil
		}
	}
	defer end()
	for {
		number, leads := n.leaderTerm()
		if current != nil && (!leads || number != current.number) {
			end()
			continue // Raft's state may have changed during the wait
		}
		if leads && current == nil {
			current = n.beginTerm(ctx, number)
		}
		select {
		case <-n.raft.LeaderCh():
		case <-n.observed:
		case job := <-n.restoring:
			end()
			job.done <- n.restore(job)
		case <-ctx.Done():
			return
		}
		n.refreshLeader()
		n.terms.notify() // wakes WaitLeader and Patiently on followers too
	}
}

func (n *Node) refreshLeader() (leader string, leaderCtx context.Context) {
	return n.knownLeader.update(n.ctx, func() string { id, _ := n.LeaderID(); return id })
}

// leaderTerm returns Raft's term, and whether this node is its leader. The state and the term cannot be read
// atomically, but a change between the reads is followed by a notification.
func (n *Node) leaderTerm() (number uint64, ok bool) {
	number = n.raft.CurrentTerm()
	return number, n.isRaftLeader() && number == n.raft.CurrentTerm()
}

func (n *Node) beginTerm(ctx context.Context, number uint64) *term {
	t := &term{number: number, done: make(chan struct{})}
	t.ctx, t.cancel = context.WithCancelCause(ctx)
	started := n.tasks.Go("term", func(context.Context) {
		defer close(t.done)
		n.serveTerm(t)
	})
	if !started {
		close(t.done)
	}
	return t
}

// serveTerm prepares and publishes a term, commits its batches, and cleans up when it ends.
func (n *Node) serveTerm(t *term) {
	defer t.cancel(errTermEnded)
	n.refusals.reset() // the time as a follower blocked no writes
	if !n.establishLeadership(t) {
		return
	}
	n.cfg.Log.Info("leading", "node", n.cfg.ID, "term", t.number)
	n.queue.start(t.number)
	n.terms.set(t)
	n.commitLoop(t)
	n.terms.set(nil)
	t.cancel(errTermEnded)
	for _, w := range n.queue.stop() {
		w.done <- outcome{err: n.notLeaderError()}
	}
	n.cfg.Log.Info("no longer leading", "node", n.cfg.ID, "term", t.number)
}

// commitLoop commits batches until the term ends. Commands that arrive while an entry is in flight form the
// next batch, so there is no batching timer. An idle leader periodically commits an empty entry to advance
// cluster time.
func (n *Node) commitLoop(t *term) {
	idle := time.NewTimer(n.cfg.tick)
	defer idle.Stop()
	for {
		var batch []*request
		select {
		case <-t.ctx.Done():
			return
		case <-n.queue.wake:
			if batch = n.queue.take(); len(batch) == 0 {
				continue
			}
		case <-idle.C:
		}
		if err := n.commit(t, batch); err != nil {
			n.cfg.Log.Debug("an entry was not committed", "term", t.number, "commands", len(batch), "err", err)
		}
		idle.Reset(n.cfg.tick)
	}
}

const beginRetry = 500 * time.Millisecond

// establishLeadership applies all entries from earlier terms, initializes the cluster ID and raises the level. It reports
// whether the term can begin. It retries temporary failures, such as an aborted transfer, while this node is
// still Raft's leader, because Raft sends no further notification.
func (n *Node) establishLeadership(t *term) bool {
	for t.ctx.Err() == nil {
		err := n.awaitWrite(n.raft.Barrier(0))
		if err == nil {
			t.base, t.start = n.cfg.Store.View().Stamp().Cluster, time.Now()
			id.Follow(state.NewestID(n.cfg.Store.View()))
			err = n.initCluster(t)
			if err == nil {
				err = n.raiseAsLeader(t)
			}
			if err == nil {
				return true
			}
			if ci.KindOf(err) != ci.Unavailable {
				n.fail(err)
				return false
			}
		}
		n.cfg.Log.Info("leader: the term cannot begin yet", "term", t.number, "err", err)
		if number, ok := n.leaderTerm(); !ok || number != t.number {
			return false
		}
		timer := time.NewTimer(beginRetry)
		select {
		case <-timer.C:
		case <-t.ctx.Done():
			timer.Stop()
		}
	}
	return false
}
