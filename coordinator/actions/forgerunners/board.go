package forgerunners

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/slipway-ci/slipway/coordinator/actions/runnerplan"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/ratelimit"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// The intervals between two listings of a queue: while its jobs wait for runners, and otherwise without and with webhooks.
	waitingInterval, pollInterval, backstopInterval = 2 * time.Second, 3 * time.Second, 20 * time.Second
	// webhookMemory is how long a delivery shows that the forge's webhooks arrive.
	webhookMemory = 10 * time.Minute
	// queuesInterval is how often an organization's repositories are listed.
	queuesInterval = 5 * time.Minute

	// GitHub allows 900 requests a minute, also if they return nothing new. A listing takes three, and one for each run.
	listingsPerSecond, listingBurst = 2, 4
	// GitHub allows 5,000 requests an hour that return something new.
	chargedPerHour, chargedBurst = 2000, 200

	parallelReads = 8
)

// board has the queued and running jobs of one forge, as far as the leader has read them. One goroutine uses it.
type board struct {
	// jobs also has the inactive jobs that were read during this pass.
	jobs   map[int64]forge.Job
	scopes map[ci.RunnerScope]*scope
	queues map[ci.RunnerScope]*queue

	hintIndex uint64
	hintedAt  time.Time
	listings  *rate.Limiter
	charged   *rate.Limiter
	// throttledAt is when charged last prevented a poll.
	throttledAt time.Time
}

// scope is an organization or a repository that has labels or runners.
type scope struct {
	queues   []ci.RunnerScope
	listedAt time.Time
	err      error
}

// queue is a part of a scope whose jobs the forge can list.
type queue struct {
	// triedAt and listedAt are when the last listing began, and the last one that gave an answer.
	triedAt, listedAt time.Time
	err               error
}

func newBoard() *board {
	return &board{
		jobs: map[int64]forge.Job{}, scopes: map[ci.RunnerScope]*scope{}, queues: map[ci.RunnerScope]*queue{},
		listings: rate.NewLimiter(listingsPerSecond, listingBurst), charged: rate.NewLimiter(rate.Every(time.Hour/chargedPerHour), chargedBurst),
	}
}

// put stores a job with texts that are safe to show.
func (b *board) put(j forge.Job) {
	text := cmp.Or(ci.NewChange(ci.Change{Subject: j.Name, Repo: j.Repo}), &ci.Change{})
	j.Name, j.Repo = text.Subject, text.Repo
	isWeb := strings.HasPrefix(j.URL, "https://") || strings.HasPrefix(j.URL, "http://")
	if !isWeb || len(j.URL) > 1024 {
		j.URL = ""
	}
	b.jobs[j.ID] = j
}

// sorted returns the jobs, oldest first.
func (b *board) sorted() []forge.Job {
	return slices.SortedFunc(maps.Values(b.jobs), func(x, y forge.Job) int { return cmp.Compare(x.ID, y.ID) })
}

func (b *board) dropInactive() {
	maps.DeleteFunc(b.jobs, func(_ int64, j forge.Job) bool { return j.State == forge.JobInactive })
}

// readHints reads the jobs that webhooks have named since the last call. Polling finds the jobs that cannot be read now.
func (b *board) readHints(ctx context.Context, host forge.RunnerHost, hints []*state.JobHint) {
	var named []forge.Job
	known := b.hintIndex
	for _, h := range hints {
		if h.Index > known {
			b.hintIndex, b.hintedAt = max(b.hintIndex, h.Index), time.Now()
			named = append(named, forge.Job{ForgeJob: ci.ForgeJob{ID: h.Job, Repo: h.Repo}})
		}
	}
	_ = b.readAgain(ctx, host, named)
}

// readAgain replaces jobs by their current state.
func (b *board) readAgain(ctx context.Context, host forge.RunnerHost, jobs []forge.Job) error {
	current, errs := make([]forge.Job, len(jobs)), make([]error, len(jobs))
	var g errgroup.Group
	g.SetLimit(parallelReads)
	for i, j := range jobs {
		g.Go(func() error {
			current[i], errs[i] = host.Job(ctx, j.Repo, j.ID)
			return nil
		})
	}
	_ = g.Wait() // errs has the errors
	var failure error
	for i, j := range jobs {
		switch {
		case errs[i] == nil:
			b.put(current[i])
		case errors.Is(errs[i], forge.ErrNotFound):
			delete(b.jobs, j.ID)
		default:
			failure = errs[i]
		}
	}
	return failure
}

// poll lists the queues that are due, within the forge's limits. Queues with waiting jobs are due
// unless they were listed after notBefore. It reports whether it has listed any.
func (b *board) poll(ctx context.Context, host forge.RunnerHost, labels []*ci.ServedLabel, scopes []ci.RunnerScope, notBefore time.Time) bool {
	if b.charged.Tokens() < 1 {
		b.throttledAt = time.Now()
		return false
	}
	usage := &ratelimit.Usage{}
	ctx = ratelimit.WithClass(ctx, ratelimit.Class{Background: usage})
	defer func() {
		for range usage.Requests.Load() {
			b.charged.Reserve() // the debt delays the next poll
		}
	}()
	b.updateQueues(ctx, host, scopes)
	due := b.due(labels, notBefore)
	found, errs := make([][]forge.Job, len(due)), make([]error, len(due))
	began := time.Now()
	var g errgroup.Group
	for i, name := range due {
		g.Go(func() error {
			found[i], errs[i] = host.ActiveJobs(ctx, name)
			return nil
		})
	}
	_ = g.Wait() // errs has the errors
	for i, name := range due {
		q := b.queues[name]
		q.triedAt, q.err = began, errs[i]
		if forge.Temporary(q.err) {
			continue
		}
		// No runner can take the jobs of a queue that Slipway may no longer read, so they are dropped.
		err := b.replace(ctx, host, labels, name, found[i])
		q.err = cmp.Or(q.err, err)
		if !forge.Temporary(err) {
			q.listedAt = began
		}
	}
	return len(due) > 0
}

// updateQueues makes the board follow exactly these scopes.
func (b *board) updateQueues(ctx context.Context, host forge.RunnerHost, names []ci.RunnerScope) {
	maps.DeleteFunc(b.scopes, func(name ci.RunnerScope, _ *scope) bool { return !slices.Contains(names, name) })
	queues := map[ci.RunnerScope]*queue{}
	for _, name := range names {
		s := cmp.Or(b.scopes[name], &scope{})
		b.scopes[name] = s
		interval := queuesInterval
		if s.err != nil {
			interval = backstopInterval
		}
		if time.Since(s.listedAt) >= interval {
			var found []ci.RunnerScope
			found, s.err = host.JobQueues(ctx, name)
			s.listedAt = time.Now()
			if s.err == nil {
				s.queues = found
			}
		}
		for _, q := range s.queues {
			queues[q] = cmp.Or(b.queues[q], &queue{})
		}
	}
	// A webhook can name a job of a new repository, whose queue is then needed before the next list of repositories.
	for id, j := range b.jobs {
		owner, _, _ := strings.Cut(strings.ToLower(j.Repo), "/")
		repo, org := ci.RunnerScope(strings.ToLower(j.Repo)), ci.RunnerScope(owner)
		switch {
		case queues[repo] != nil || queues[org] != nil:
		case b.scopes[org] != nil:
			queues[repo] = cmp.Or(b.queues[repo], &queue{})
		default:
			delete(b.jobs, id)
		}
	}
	b.queues = queues
}

// waitingRepos returns the repositories that have a job which waits for a runner of the fleet.
func (b *board) waitingRepos(labels []*ci.ServedLabel) (repos []string) {
	for _, j := range b.jobs {
		_, servable := runnerplan.Match(labels, j.Repo, j.Labels)
		if j.State == forge.JobQueued && servable && !slices.Contains(repos, j.Repo) {
			repos = append(repos, j.Repo)
		}
	}
	return repos
}

// due returns the queues to list now. Queues with and without waiting jobs take turns, each in the order of their last listing.
func (b *board) due(labels []*ci.ServedLabel, notBefore time.Time) (due []ci.RunnerScope) {
	interval := pollInterval
	if time.Since(b.hintedAt) < webhookMemory {
		interval = backstopInterval
	}
	repos := b.waitingRepos(labels)
	var waiting, others []ci.RunnerScope
	byAge := func(x, y ci.RunnerScope) int {
		return cmp.Or(b.queues[x].triedAt.Compare(b.queues[y].triedAt), cmp.Compare(x, y))
	}
	for _, name := range slices.SortedFunc(maps.Keys(b.queues), byAge) {
		tried := b.queues[name].triedAt
		switch {
		case !slices.ContainsFunc(repos, name.Covers):
			if time.Since(tried) >= interval {
				others = append(others, name)
			}
		case time.Since(tried) >= waitingInterval || tried.Before(notBefore):
			waiting = append(waiting, name)
		}
	}
	if len(waiting) > 0 && len(others) > 0 && b.listings.Tokens() < 2 {
		return nil
	}
	for i := range max(len(waiting), len(others)) {
		for _, list := range [][]ci.RunnerScope{waiting, others} {
			if i < len(list) && b.listings.Allow() {
				due = append(due, list[i])
			}
		}
	}
	return due
}

// replace makes found the jobs of a queue. A label's job that the list lacks is read by itself: the list may lag, and
// only the job says which runner has run it, and whether it was canceled.
func (b *board) replace(ctx context.Context, host forge.RunnerHost, labels []*ci.ServedLabel, name ci.RunnerScope, found []forge.Job) error {
	listed := map[int64]bool{}
	var renamed error
	for _, j := range found {
		if !name.Covers(j.Repo) {
			renamed = fmt.Errorf("%s has moved, and now has the jobs of %s; remove the label, and add it with the new URL", name, j.Repo)
			continue
		}
		listed[j.ID] = true
		b.put(j)
	}
	var missing []forge.Job
	for id, j := range b.jobs {
		_, servable := runnerplan.Match(labels, j.Repo, j.Labels)
		switch {
		case listed[id] || !name.Covers(j.Repo) || j.State == forge.JobInactive:
		case servable && b.queues[name].err == nil:
			missing = append(missing, j)
		default:
			delete(b.jobs, id)
		}
	}
	return cmp.Or(b.readAgain(ctx, host, missing), renamed)
}

// listedAll reports whether each queue of a scope has been listed.
func (b *board) listedAll(name ci.RunnerScope) bool {
	s := b.scopes[name]
	if s == nil || (forge.Temporary(s.err) && s.queues == nil) {
		return false
	}
	return !slices.ContainsFunc(s.queues, func(q ci.RunnerScope) bool { return b.queues[q].listedAt.IsZero() })
}

// waitingListedSince reports whether each queue of a scope that has waiting jobs was listed at or after a time.
func (b *board) waitingListedSince(labels []*ci.ServedLabel, name ci.RunnerScope, since time.Time) bool {
	repos := slices.DeleteFunc(b.waitingRepos(labels), func(repo string) bool { return !name.Covers(repo) })
	for part, q := range b.queues {
		if q.listedAt.Before(since) && slices.ContainsFunc(repos, part.Covers) {
			return false
		}
	}
	return true
}

// problem returns why some jobs of a scope cannot be listed, or nil.
func (b *board) problem(name ci.RunnerScope) error {
	s := cmp.Or(b.scopes[name], &scope{})
	if s.err != nil {
		return fmt.Errorf("cannot list the repositories of %s: %w", name, s.err)
	}
	for _, q := range s.queues {
		if err := b.queues[q].err; err != nil {
			return fmt.Errorf("cannot list the jobs of %s: %w", q, err)
		}
	}
	return nil
}
