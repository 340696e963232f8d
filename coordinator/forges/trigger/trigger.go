// Package trigger starts runs for the events of linked repositories. Package decide
// below it holds the decisions; this package reads the forge and writes the results.
//
// A webhook delivery is only a hint. The leader reads the ref or pull request that it
// names, compares it with the last processed commit in the replicated state (ci.Head),
// and acts on the difference. Polling does the same for all refs. Duplicate, reordered
// and lost deliveries therefore all lead to the same runs.
package trigger

import (
	"context"
	"errors"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/forges/ratelimit"
	"github.com/slipway-ci/slipway/coordinator/forges/uploadcopy"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// refreshAfter is how long the repository's name and default branch count as current.
	refreshAfter = time.Minute
	// itemTimeout limits the work on one delivery, ref or schedule.
	itemTimeout = 5 * time.Minute
	// maxFailures is how often a delivery may fail while its forge answers other requests.
	maxFailures = 5
	// deliveryLife is how long a delivery waits for an unavailable forge.
	deliveryLife = 24 * time.Hour
	// recheckAfter is the delay of an extra poll when a delivery may be ahead of the forge's API.
	recheckAfter = 5 * time.Second
)

// Config is what a Service needs.
type Config struct {
	Store     links.Store
	Proposer  submit.Proposer
	Submitter *submit.Submitter
	Links     *links.Service
	// Archived returns a run that has left the state, or ci.NotFound.
	Archived func(context.Context, ci.TenantID, ci.RunID) (*ci.Run, error)
	Fencing  ci.Fencing
	// Uploads has the work trees of `slipway try`.
	Uploads uploadcopy.Source
	// Remote returns the reader of other repositories' reusable workflows for a link's runs at a trust level. It
	// may be nil. The reader returns ci.Unavailable for a failure that may pass.
	Remote func(context.Context, *ci.Repo, ci.Trust) actions.Reader
	// RetryPromotion requests a sandbox's promotion again. Requests with the same idempotency key count once.
	RetryPromotion func(ctx context.Context, p *promotion.Promotion, by ci.Actor, idempotencyKey string) error
}

// Service starts the runs of linked repositories.
type Service struct {
	cfg      Config
	handlers []links.CommandHandler
}

// New returns a Service.
func New(cfg Config) *Service { return &Service{cfg: cfg} }

// Run processes deliveries, polls and schedules until ctx ends. It runs on the leader.
// Each link has a goroutine, so a slow forge delays only its own repositories.
func (s *Service) Run(ctx context.Context, loops *reconcile.Monitor) error {
	return links.Each(ctx, loops, s.cfg.Store, []string{state.DeliveriesTable}, (*state.View).HasPendingDelivery, func(id ci.RepoID) links.Pass {
		w := &worker{cfg: &s.cfg, id: id, handlers: s.handlers, failures: map[uint64]int{}}
		return w.pass
	})
}

// worker is the only writer of one link's heads. It keeps nothing that a new leader needs.
type worker struct {
	cfg      *Config
	id       ci.RepoID
	handlers []links.CommandHandler
	// upload takes the place of the stored link while a try reads its files.
	upload *ci.Repo

	forge     forge.Forge
	hosted    forge.Hosted // the same client, or nil for plain git
	refreshed time.Time
	limited   time.Time // the end of a rate limit
	files     fileCache
	pulls     pullPoll
	automated string         // the automationBasis of the stored schedules and listeners
	failures  map[uint64]int // by delivery
	// remoteDown is since when the host of reusable workflows has been unavailable.
	remoteDown time.Time

	replies []heldReply // that a rate limit has held back

	delivering, polling, scheduling, replying job
}

// job is one of a worker's duties. They fail and retry independently.
type job struct {
	notBefore time.Time
	backoff   links.Backoff
	err       error
}

func (w *worker) view() *state.View { return w.cfg.Store.View() }

// repo returns the current link. After an unlink it returns an empty one, on which every op fails.
func (w *worker) repo() *ci.Repo {
	if w.upload != nil {
		return w.upload
	}
	if r := w.view().Repo(w.id); r != nil {
		return r
	}
	return &ci.Repo{ID: w.id}
}

// pass does what is due and returns when to run again.
func (w *worker) pass(ctx context.Context) time.Time {
	defer w.files.clear()
	if w.repo().Ready && w.view().HasPendingDelivery(w.id) {
		w.expire(ctx)
		w.try(ctx, &w.delivering, 10*time.Second, w.deliver)
	}
	if w.try(ctx, &w.polling, time.Minute, w.poll) {
		w.polling.notBefore = time.Now().Add(w.repo().Poll)
	}
	if due, ok := w.scheduleDue(); ok && !due.After(time.Now()) {
		w.try(ctx, &w.scheduling, time.Minute, w.schedule)
	}
	if len(w.replies) > 0 {
		w.try(ctx, &w.replying, time.Minute, w.sendReplies)
	}
	if !w.view().HasPendingDelivery(w.id) {
		w.delivering = job{}
	}
	w.cfg.Links.SetError(ctx, w.id, false, w.delivering.err, w.polling.err, w.scheduling.err)

	// The interval may have been shortened since the last poll.
	next := earlier(w.polling.notBefore, time.Now().Add(w.repo().Poll))
	w.polling.notBefore = next
	if w.repo().Ready && w.view().HasPendingDelivery(w.id) {
		next = earlier(next, w.delivering.notBefore)
	}
	if due, ok := w.scheduleDue(); ok {
		next = earlier(next, later(due, w.scheduling.notBefore))
	}
	if len(w.replies) > 0 {
		next = earlier(next, w.replying.notBefore)
	}
	return later(next, w.limited)
}

// try runs a job unless it has to wait, and reports whether it ran and succeeded.
func (w *worker) try(ctx context.Context, j *job, maxDelay time.Duration, do func(context.Context) error) bool {
	if time.Now().Before(later(j.notBefore, w.limited)) {
		return false
	}
	if j.err = w.connect(ctx); j.err == nil {
		j.err = do(ctx)
	}
	if j.err == nil {
		j.backoff.Reset()
		return true
	}
	if until, ok := forge.RetryAt(j.err); ok && !ratelimit.OnlyWrites(j.err) {
		w.limited = until
	}
	w.refreshed, j.notBefore = time.Time{}, time.Now().Add(j.backoff.Next(maxDelay))
	return false
}

// open opens the forge of a link with the current credentials.
func (w *worker) open(ctx context.Context, r *ci.Repo) (err error) {
	w.forge, err = w.cfg.Links.Client(ctx, r)
	w.hosted, _ = w.forge.(forge.Hosted)
	return err
}

// connect opens the forge and refreshes the link.
func (w *worker) connect(ctx context.Context) error {
	r := w.repo()
	if err := w.open(ctx, r); err != nil {
		return err
	}
	// The first push to an empty repository can decide its default branch.
	if time.Since(w.refreshed) < refreshAfter && w.defaultHead().Open() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, itemTimeout)
	defer cancel()
	if err := w.cfg.Links.Refresh(ctx, w.forge, r); err != nil {
		return err
	}
	w.refreshed = time.Now()
	return nil
}

func (w *worker) defaultHead() *ci.Head {
	return w.view().Head(w.id, forge.BranchPrefix+w.repo().DefaultBranch)
}

// deliver processes the pending deliveries in order.
func (w *worker) deliver(ctx context.Context) error {
	for _, pending := range w.view().PendingDeliveries(w.id) {
		d := *pending
		err := within(ctx, func(ctx context.Context) error { return w.process(ctx, &d) })
		if reconcile.Temporary(err) {
			if !errors.Is(err, forge.ErrRateLimited) {
				w.failures[d.Seq]++
			}
			if w.failures[d.Seq] < maxFailures {
				return err
			}
		}
		if err != nil {
			w.refreshed = time.Time{} // the repository may have been renamed
			w.recheck()
			if err := w.finish(ctx, new(*pending), "failed: "+err.Error()); err != nil {
				return err
			}
		}
		delete(w.failures, d.Seq)
	}
	return nil
}

func (w *worker) process(ctx context.Context, d *ci.Delivery) error {
	switch d.Kind {
	case ci.DeliveryRef:
		return w.syncRef(ctx, d)
	case ci.DeliveryPullRequest:
		return w.syncPull(ctx, d)
	case ci.DeliveryRelease:
		return w.syncRelease(ctx, d)
	case ci.DeliveryComment:
		return w.deliveredComment(ctx, d)
	case ci.DeliveryRerun:
		return w.rerun(ctx, d)
	case ci.DeliveryWorkflow:
		return w.downstream(ctx, d)
	default:
		return w.finish(ctx, d, "this event starts no workflows")
	}
}

// expire gives up the deliveries that have waited too long. The next successful poll
// still finds their commits and comments.
func (w *worker) expire(ctx context.Context) {
	for _, d := range w.view().PendingDeliveries(w.id) {
		if w.delivering.err == nil || w.view().Clock().Since(d.At, time.Now()) < deliveryLife || w.finish(ctx, new(*d), "failed: "+w.delivering.err.Error()) != nil {
			return
		}
		delete(w.failures, d.Seq)
	}
}

// recheck moves the next poll forward.
func (w *worker) recheck() {
	w.polling.notBefore = earlier(w.polling.notBefore, time.Now().Add(recheckAfter))
}

// finish records the outcome of a delivery that changes nothing else.
func (w *worker) finish(ctx context.Context, d *ci.Delivery, outcome string) error {
	d.Outcome = append(d.Outcome, outcome)
	return w.advance(ctx, ci.System, &state.AdvanceRepo{Delivery: d})
}

func (w *worker) advance(ctx context.Context, by ci.Actor, op *state.AdvanceRepo) error {
	op.ID = w.id
	_, err := w.cfg.Proposer.Propose(ctx, state.Command{Actor: by, Op: op})
	if ci.KindOf(err) == ci.Conflict { // an earlier proposal committed after all
		return ci.Errorf(ci.Unavailable, "%w", err)
	}
	return err
}

func within(ctx context.Context, do func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, itemTimeout)
	defer cancel()
	return do(ctx)
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
