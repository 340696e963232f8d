// Package merge applies review policies to pull requests and runs the merge queue. Package
// sequence below it holds the decisions; this package reads the forge and writes the results.
//
// A repository has one queue for each base branch, however many tenants have linked it. The
// loop of its oldest link runs it, under the policies of all of them.
package merge

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/delivery/branchpolicy"
	"github.com/slipway-ci/slipway/coordinator/delivery/merge/sequence"
	evaluate "github.com/slipway-ci/slipway/coordinator/delivery/policy"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/forges/ratelimit"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

const (
	// activeInterval is how often the local state is checked while a queue is busy.
	activeInterval = 250 * time.Millisecond
	// minRefresh is the shortest interval at which an unchanged pull request is read from the forge.
	minRefresh = 5 * time.Second
	// maxWaitingItems is how many pull requests that are not urgent one pass reads.
	maxWaitingItems = 100
	// itemTimeout limits the work on one pull request, which can include a clone.
	itemTimeout = 15 * time.Minute
)

// Config is what a Service needs.
type Config struct {
	Store    links.Store
	Proposer state.Proposer
	Links    *links.Service
	// StartTests starts the workflows of one link on p.Test.Commit, which ref names.
	StartTests func(ctx context.Context, link ci.RepoID, p *policy.Pull, ref string) ([]policy.TestRun, error)
	// Archived returns a run that has left the state, or ci.NotFound.
	Archived func(context.Context, ci.TenantID, ci.RunID) (*ci.Run, error)
	// Explain returns the result of a run in Markdown. complete is false if a later call may return more.
	// Without it, a comment only links to the run.
	Explain func(context.Context, ci.TenantID, ci.RunID) (markdown string, complete bool)
	Log     *slog.Logger
}

// Service runs the merge queues.
type Service struct{ cfg Config }

// New returns a Service.
func New(cfg Config) *Service { return &Service{cfg: cfg} }

// Run evaluates and merges pull requests until ctx ends. It runs on the leader.
func (s *Service) Run(ctx context.Context, loops *reconcile.Monitor) error {
	// Heads change together with a delivery, and the runs of a head together with a report.
	tables := []string{state.PullsTable, state.PoliciesTable, state.DeliveriesTable, state.ReportsTable, state.MergePausesTable, state.DependenciesTable}
	return links.Each(ctx, loops, s.cfg.Store, tables, concerned, func(id ci.RepoID) links.Pass {
		return (&worker{cfg: &s.cfg, id: id, pulls: map[int]*progress{}}).pass
	})
}

// concerned reports whether a link's repository can have work.
func concerned(v *state.View, id ci.RepoID) bool {
	r := v.Repo(id)
	if r == nil || r.Forge == "" {
		return false
	}
	return len(v.Pulls(r)) > 0 || slices.ContainsFunc(v.ReposNamed(r.Forge, r.Name), func(link *ci.Repo) bool {
		return slices.ContainsFunc(v.Policies(link.Tenant), func(p *policy.Policy) bool { return p.Review != nil })
	})
}

// worker runs the queues of one repository. It keeps nothing that a new leader needs.
type worker struct {
	cfg   *Config
	id    ci.RepoID
	pulls map[int]*progress
	// limited is the end of a rate limit, and reserved that of a time in which only urgent work is done.
	limited, reserved time.Time
	budget            budget
	// polled is the start of the last successful poll for updates, and pollDue that of the next.
	polled, pollDue time.Time
}

func (w *worker) pass(ctx context.Context) time.Time {
	v := w.cfg.Store.View()
	if !concerned(v, w.id) || v.Links(v.Repo(w.id))[0].ID != w.id {
		clear(w.pulls)
		return time.Now().Add(time.Hour)
	}
	if time.Now().Before(w.limited) {
		return w.limited
	}
	r := &repository{cfg: w.cfg, link: v.Repo(w.id)}
	w.notice(v, r)
	w.pollUpdates(ctx, r)
	// New events are noticed between passes, so a pass does little of the work that can wait.
	waiting, started := 0, time.Now()
	for _, pr := range w.ordered() {
		if time.Now().Before(w.startOf(pr)) {
			continue
		}
		if pr.priority < urgent {
			if waiting++; waiting > maxWaitingItems || waiting > 1 && time.Since(started) > time.Second {
				break
			}
		}
		w.process(ctx, r, pr)
	}
	next := w.pollDue
	for _, pr := range w.pulls {
		next = earlier(next, w.startOf(pr))
	}
	if slices.ContainsFunc(r.view().Pulls(r.link), func(p *policy.Pull) bool { return p.State.Active() }) {
		next = earlier(next, time.Now().Add(activeInterval))
	}
	return next
}

func (w *worker) process(ctx context.Context, r *repository, pr *progress) {
	ctx, cancel := context.WithTimeout(ctx, itemTimeout)
	defer cancel()
	var usage ratelimit.Usage
	if pr.priority < urgent {
		ctx = ratelimit.WithClass(ctx, ratelimit.Class{Background: &usage})
	}
	world, p := &pull{repository: r, shown: &pr.shown}, r.stored(pr.number)
	err := r.connect(ctx)
	if err == nil {
		p, err = sequence.Advance(ctx, world, p)
		if reportErr := world.report(ctx, p); err == nil {
			err = reportErr
		}
	}
	if pr.priority < backlog {
		w.budget.spend(usage.Requests.Load())
	}
	if err == nil {
		_, polls := r.forge.(forge.PullUpdates)
		pr.done(&p, world.updated, r.link.Poll, polls)
		return
	}
	until, limited := forge.RetryAt(err)
	if limited && pr.priority < urgent {
		w.reserved = until
	} else if limited && !ratelimit.OnlyWrites(err) {
		w.limited = until
	}
	if !pr.failed && ctx.Err() == nil && ci.KindOf(err) != ci.Conflict {
		w.cfg.Log.WarnContext(ctx, "cannot process a pull request; trying again", "repo", r.link.Name, "number", pr.number, "error", err)
	}
	limit := time.Minute
	switch {
	case p.State == policy.PullMerging:
		limit = minRefresh
	case !reconcile.Temporary(err) && ci.KindOf(err) != ci.Conflict && p.RequestedBy == ci.Actor{}:
		pr.priority = min(pr.priority, watched) // a lasting failure of many must not use up the rate limit
	}
	pr.failed, pr.due = true, time.Now().Add(pr.backoff.Next(limit))
}

// inputs is what the replicated state says about a pull request. The forge is read
// only if that changes, if the forge lists the pull request as updated, or on a timer.
type inputs struct {
	// events is a digest of what has happened to this pull request, and rules one of the policies for it.
	events, rules string
	delivery      *ci.Delivery // the latest
	// changed is the index of the latest log entry that changed its head or one of the head's runs.
	changed  uint64
	policies []*policy.Policy
	position int // in the queue, or 0
}

// place is what a pull request's decision takes from the others in its queue.
type place struct {
	position int
	// digest stays the same while pull requests further ahead merge, so that each merge costs few forge requests.
	digest string
}

// places returns the place of each pull request in a queue.
func (r *repository) places(v *state.View, all []*policy.Pull) map[int]place {
	found := map[int]place{}
	for _, p := range all {
		if !p.State.InQueue() || found[p.Number].position > 0 {
			continue
		}
		queue, pause := policy.Queue(all, p.Base), state.MergePause(v, r.link, p.Base)
		parallel, _ := evaluate.QueueSettings(r.policies(v, p.Base))
		for i, q := range queue {
			on := "front"
			if i > 0 {
				s := sequence.StackOn(queue[:i], parallel)
				on = fmt.Sprint(s.Blocked, s.Commit, s.Fork)
			} else if base := v.Head(r.link.ID, forge.BranchPrefix+p.Base); base != nil {
				on += base.Commit
			}
			found[q.Number] = place{i + 1, fmt.Sprintln(on, pause)}
		}
	}
	return found
}

// inputs returns the inputs of each pull request that needs attention.
func (r *repository) inputs(v *state.View) map[int]*inputs {
	found, all := map[int]*inputs{}, v.Pulls(r.link)
	places := r.places(v, all)
	runState := func(id ci.RunID) any {
		if run := v.Run(id); run != nil {
			return []any{run.State.Terminal(), run.Round}
		}
		return nil
	}
	for _, p := range all {
		if p.State.Ended() && p.Reported {
			continue
		}
		in := &inputs{}
		found[p.Number] = in
		if p.State == policy.PullWaiting && p.RequestedBy == (ci.Actor{}) && p.Withdrawn == (ci.Actor{}) && p.Comment == 0 {
			continue // storing the first verdict is no reason to read the forge again
		}
		in.position = places[p.Number].position
		in.events = fmt.Sprintln(p.State, p.Head, p.RequestedBy, p.Withdrawn, p.Comment, p.Priority, places[p.Number].digest)
		for _, t := range p.Test.Runs {
			in.events += fmt.Sprintln(runState(t.Run))
		}
	}
	repoLinks := v.Links(r.link)
	for _, link := range repoLinks {
		byBase := map[string][]*policy.Policy{}
		for _, h := range v.Heads(link.ID) {
			if h.Pull == nil {
				continue
			}
			applicable, ok := byBase[h.Pull.BaseBranch]
			if !ok {
				applicable = branchpolicy.Select(v.Policies(link.Tenant), link, h.Pull.BaseBranch)
				byBase[h.Pull.BaseBranch] = applicable
			}
			in := found[h.Pull.Number]
			if in == nil && (!h.Open() || len(applicable) == 0) {
				continue
			}
			in = cmp.Or(in, &inputs{})
			found[h.Pull.Number], in.policies, in.changed = in, append(in.policies, applicable...), max(in.changed, h.Version)
			in.events, in.rules = in.events+fmt.Sprintln(h.Version), in.rules+fmt.Sprint(applicable)
			for _, c := range h.Checks {
				in.events += fmt.Sprintln(runState(c.Run))
				if run := v.Run(c.Run); run != nil {
					in.changed = max(in.changed, run.Index)
				}
			}
			if slices.ContainsFunc(applicable, requiresStatus) {
				for _, other := range repoLinks {
					in.events += ownStatuses(h.Commit, v.Sandbox(other.ID, h.Pull.Number), v.Reports(other.ID))
				}
			}
		}
	}
	graph := state.GraphOf(v)
	for _, d := range graph.Dependents(r.link) {
		in := found[d.Pull.Number]
		if in != nil {
			in.events += dependencyEvents(graph, d)
		}
	}
	for _, link := range repoLinks {
		for _, d := range v.Deliveries(link.ID) {
			if in := found[d.PullRequest]; in != nil && d.Kind == ci.DeliveryPullRequest && (in.delivery == nil || in.delivery.Seq < d.Seq) {
				in.delivery = d
			}
		}
	}
	return found
}

func requiresStatus(p *policy.Policy) bool {
	return slices.ContainsFunc(p.Review.Checks, func(name string) bool { return strings.HasPrefix(name, policy.ExternalCheck) })
}

// ownStatuses changes whenever Slipway has written a status of a commit. A policy reads
// statuses back from the forge, which sends no webhook for them.
func ownStatuses(commit string, sandbox *state.Sandbox, unsent []*state.Report) string {
	var parts []any
	if sandbox != nil {
		parts = append(parts, sandbox.Build.Run, sandbox.State)
	}
	for _, r := range unsent {
		if r.Commit == commit {
			parts = append(parts, r.Check.Name)
		}
	}
	if len(parts) == 0 {
		return "" // as under a policy without such checks
	}
	return fmt.Sprintln(parts...)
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
