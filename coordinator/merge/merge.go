// Package merge applies review policies to pull requests and runs the merge queue. Package
// sequence below it holds the decisions; this package reads the forge and writes the results.
//
// A repository has one queue for each base branch, however many tenants have linked it. The
// loop of its oldest link runs it, under the policies of all of them.
package merge

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forge"
	"github.com/slipway-ci/slipway/coordinator/links"
	"github.com/slipway-ci/slipway/coordinator/merge/sequence"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/policy"
)

const (
	// activeInterval is how often the local state is checked while a queue is busy.
	activeInterval = 250 * time.Millisecond
	// minRefresh is the shortest interval at which an unchanged pull request is read from the forge.
	minRefresh = 5 * time.Second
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
	Log      *slog.Logger
}

// Service runs the merge queues.
type Service struct{ cfg Config }

// New returns a Service.
func New(cfg Config) *Service { return &Service{cfg: cfg} }

// Run evaluates and merges pull requests until ctx ends. It runs on the leader.
func (s *Service) Run(ctx context.Context) error {
	// Heads change together with a delivery, and the runs of a head together with a report.
	tables := []string{state.PullsTable, state.PoliciesTable, state.DeliveriesTable, state.ReportsTable}
	return links.EachOf(ctx, s.cfg.Store, tables, concerned, func(id ci.RepoID) links.Pass {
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
	cfg     *Config
	id      ci.RepoID
	pulls   map[int]*progress
	limited time.Time // the end of a rate limit
}

// progress says when to look at a pull request again, and what the forge shows of it.
type progress struct {
	inputs  string
	due     time.Time
	failed  bool
	backoff links.Backoff
	shown   shown
}

func (w *worker) pass(ctx context.Context) time.Time {
	v, next := w.cfg.Store.View(), time.Now().Add(time.Hour)
	if !concerned(v, w.id) || v.Links(v.Repo(w.id))[0].ID != w.id {
		clear(w.pulls)
		return next
	}
	r := &repository{cfg: w.cfg, link: v.Repo(w.id)}
	inputs := r.inputs(v)
	maps.DeleteFunc(w.pulls, func(number int, _ *progress) bool { return inputs[number] == "" })
	for _, number := range slices.Sorted(maps.Keys(inputs)) {
		if time.Now().Before(w.limited) {
			return w.limited
		}
		if w.pulls[number] == nil {
			w.pulls[number] = &progress{}
		}
		pr := w.pulls[number]
		if pr.inputs != inputs[number] || !time.Now().Before(pr.due) {
			w.process(ctx, r, number, pr, inputs[number])
		}
		if p := r.view().Pull(r.link, number); p != nil && p.State.Active() {
			next = earlier(next, time.Now().Add(activeInterval))
		}
		next = earlier(next, pr.due)
	}
	return next
}

func (w *worker) process(ctx context.Context, r *repository, number int, pr *progress, inputs string) {
	ctx, cancel := context.WithTimeout(ctx, itemTimeout)
	defer cancel()
	world, p := &pull{repository: r, shown: &pr.shown}, r.stored(number)
	err := r.connect(ctx)
	if err == nil {
		p, err = sequence.Advance(ctx, world, p)
		if reportErr := world.report(ctx, p); err == nil {
			err = reportErr
		}
	}
	pr.inputs = inputs
	if err != nil {
		if until, ok := forge.RetryAt(err); ok {
			w.limited = until
		}
		if !pr.failed && ctx.Err() == nil && ci.KindOf(err) != ci.Conflict {
			w.cfg.Log.WarnContext(ctx, "cannot process a pull request; trying again", "repo", r.link.Name, "number", number, "error", err)
		}
		limit := time.Minute
		if p.State == policy.PullMerging {
			limit = minRefresh
		}
		pr.failed, pr.due = true, time.Now().Add(pr.backoff.Next(limit))
		return
	}
	pr.backoff.Reset()
	// Forges send no webhook for some changes, such as a dismissed review or another
	// system's status. Those are likeliest soon after other activity.
	wait := max(minRefresh, min(time.Since(p.UpdatedAt)/2, r.link.Poll))
	if p.State == policy.PullMerging {
		wait = minRefresh
	}
	pr.failed, pr.due = false, time.Now().Add(wait)
}

// inputs returns, for each pull request that needs attention, a digest of what the
// replicated state says about it. The forge is read only if that changes, or on a timer.
func (r *repository) inputs(v *state.View) map[int]string {
	digests, all := map[int]*strings.Builder{}, v.Pulls(r.link)
	of := func(number int) *strings.Builder {
		if digests[number] == nil {
			digests[number] = &strings.Builder{}
		}
		return digests[number]
	}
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
		fmt.Fprintln(of(p.Number), p.State, p.Head, p.RequestedBy, p.Withdrawn, p.Comment, p.State == policy.PullQueued && p.Position(all) == 1)
		if base := v.Head(r.link.ID, forge.BranchPrefix+p.Base); p.State.Active() && base != nil {
			fmt.Fprintln(of(p.Number), base.Commit)
		}
		for _, t := range p.Test.Runs {
			fmt.Fprintln(of(p.Number), runState(t.Run))
		}
	}
	for _, link := range v.Links(r.link) {
		policies, latest := v.Policies(link.Tenant), map[int]uint64{}
		for _, d := range v.Deliveries(link.ID) {
			if d.Kind == ci.DeliveryPullRequest {
				latest[d.PullRequest] = max(latest[d.PullRequest], d.Seq)
			}
		}
		for _, h := range v.Heads(link.ID) {
			if h.Pull == nil {
				continue
			}
			applicable := reviewPolicies(policies, link, h.Pull.BaseBranch)
			if digests[h.Pull.Number] == nil && (!h.Open() || len(applicable) == 0) {
				continue
			}
			fmt.Fprintln(of(h.Pull.Number), h.Version, applicable, latest[h.Pull.Number])
			for _, c := range h.Checks {
				fmt.Fprintln(of(h.Pull.Number), runState(c.Run))
			}
			if slices.ContainsFunc(applicable, requiresStatus) {
				for _, other := range v.Links(r.link) {
					fmt.Fprintln(of(h.Pull.Number), ownStatuses(h.Commit, v.Sandbox(other.ID, h.Pull.Number), v.Reports(other.ID)))
				}
			}
		}
	}
	inputs := map[int]string{}
	for number, digest := range digests {
		inputs[number] = digest.String()
	}
	return inputs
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
	return fmt.Sprintln(parts...)
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}
