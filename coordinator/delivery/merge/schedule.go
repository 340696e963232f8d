package merge

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

// priority says why a pull request is to be read, and so how much of the forge's rate limit it may use.
type priority int

const (
	// idle and watched are reads on a timer, for changes that a forge does not announce, such as
	// another system's status or a reviewer's access. They share the budget, and watched comes first.
	idle priority = iota
	watched
	// backlog is a verdict that is probably out of date, as all are after a change of policy.
	backlog
	// urgent is an event of one pull request, or the queue's work. Only it may use the forge's reserve.
	urgent
)

const (
	// recently is how long a pull request is watched after an event.
	recently = time.Hour
	// requestEvery and maxBurst define the budget: 240 counted requests an hour, 60 of them immediately.
	requestEvery = 15 * time.Second
	maxBurst     = 60
	// updateLag allows for a forge that lists an update late, or whose clock is behind.
	updateLag = 5 * time.Minute
	// firstPollSpan is how far back a new leader asks for updates. Timers find older ones.
	firstPollSpan = 24 * time.Hour
)

// budget limits the counted requests of one repository's timers.
type budget struct {
	// full is when all that was spent has been earned again.
	full time.Time
}

func (b *budget) spend(requests int64) {
	b.full = later(b.full, time.Now()).Add(time.Duration(requests) * requestEvery)
}

// allows returns when the budget has more than keep requests left.
func (b *budget) allows(keep int) time.Time {
	return b.full.Add(-time.Duration(maxBurst-keep) * requestEvery)
}

// progress says when to read a pull request again, and what the forge shows of it.
type progress struct {
	number        int
	position      int // in the queue, or 0
	events, rules string
	delivery      uint64
	// external is set if a policy requires another system's status.
	external bool
	// updated is the forge's time of the last update that was seen, and active that of the last event.
	updated, active time.Time

	priority priority
	due      time.Time
	failed   bool
	backoff  links.Backoff
	shown    shown
}

func (pr *progress) raise(to priority) {
	pr.priority, pr.due = max(pr.priority, to), time.Time{}
	if to == urgent {
		pr.active = time.Now()
	}
}

// done sets the timer after a successful read. polls says that pollUpdates covers the forge.
func (pr *progress) done(p *policy.Pull, updated time.Time, poll time.Duration, polls bool) {
	pr.backoff.Reset()
	pr.failed, pr.updated, pr.active = false, updated, later(pr.active, updated)
	isCheck := func(c policy.Condition) bool { return c.Gate == policy.GateCheck }
	awaitsStatus := pr.external && slices.ContainsFunc(p.Verdict.Unmet(), isCheck)
	switch {
	case p.State.Active():
		pr.priority = urgent
	case p.RequestedBy != ci.Actor{} || time.Since(pr.active) < recently:
		pr.priority = watched
	default:
		pr.priority = idle
	}
	if polls && p.RequestedBy == (ci.Actor{}) && !awaitsStatus {
		poll = max(poll, time.Hour)
	}
	// Unannounced changes are likeliest soon after other activity.
	wait := max(minRefresh, min(time.Since(pr.active)/2, poll))
	if p.State == policy.PullMerging {
		wait = minRefresh
	}
	pr.due = time.Now().Add(wait)
}

// notice raises the priority of each pull request whose inputs have changed.
func (w *worker) notice(v *state.View, r *repository) {
	all := r.inputs(v)
	maps.DeleteFunc(w.pulls, func(number int, _ *progress) bool { return all[number] == nil })
	for number, in := range all {
		pr, p := w.pulls[number], v.Pull(r.link, number)
		switch {
		case pr == nil:
			pr = &progress{number: number}
			w.pulls[number] = pr
			if p != nil {
				pr.updated = p.UpdatedAt
			}
			pr.raise(firstPriority(in, p))
		case pr.events != in.events || in.delivery != nil && pr.delivery < in.delivery.Seq:
			pr.raise(urgent)
		case pr.rules != in.rules:
			pr.raise(changePriority(p))
		}
		pr.events, pr.rules, pr.external = in.events, in.rules, slices.ContainsFunc(in.policies, requiresStatus)
		pr.position = in.position
		if in.delivery != nil {
			pr.delivery = max(pr.delivery, in.delivery.Seq)
		}
	}
}

// firstPriority judges by the stored row p, which may be nil, so that a new leader does not read every pull request.
func firstPriority(in *inputs, p *policy.Pull) priority {
	if changePriority(p) == urgent || in.delivery != nil && time.Since(in.delivery.At) < recently {
		return urgent
	}
	// The former leader may not have reported its last verdicts.
	if p == nil || p.Version < in.changed || time.Since(p.UpdatedAt) < updateLag {
		return backlog
	}
	var names []string
	for _, one := range in.policies {
		names = union(names, []string{one.String()})
	}
	if !slices.Equal(names, p.Verdict.Policies) {
		return backlog
	}
	return idle
}

// changePriority is for a change that can affect many pull requests at the same time.
func changePriority(p *policy.Pull) priority {
	if p != nil && !p.State.Ended() && (p.RequestedBy != ci.Actor{} || p.Withdrawn != ci.Actor{}) {
		return urgent
	}
	return backlog
}

// pollUpdates finds the changes whose webhook was lost or does not exist, with one request for all pull requests.
func (w *worker) pollUpdates(ctx context.Context, r *repository) {
	started := time.Now()
	if w.pollDue = earlier(w.pollDue, started.Add(r.link.Poll)); started.Before(w.pollDue) {
		return
	}
	w.pollDue = started.Add(r.link.Poll)
	ctx, cancel := context.WithTimeout(ctx, itemTimeout)
	defer cancel()
	// The link's triggers report a forge that cannot be read, and the next poll covers this one's time.
	if r.connect(ctx) != nil {
		return
	}
	updates, ok := r.forge.(forge.PullUpdates)
	if !ok {
		return
	}
	found, err := updates.UpdatedPullRequests(ctx, r.link.Name, later(w.polled.Add(-updateLag), started.Add(-firstPollSpan)))
	if err != nil {
		return
	}
	w.polled = r.view().Clock().Settled(started)
	for _, p := range found {
		if pr := w.pulls[p.Number]; pr != nil && p.Updated.After(pr.updated) {
			pr.updated = p.Updated
			pr.raise(changePriority(r.view().Pull(r.link, p.Number)))
		}
	}
}

// startOf returns the earliest time at which a pull request may be read.
func (w *worker) startOf(pr *progress) time.Time {
	start := later(pr.due, w.limited)
	switch pr.priority {
	case idle:
		return later(later(start, w.reserved), w.budget.allows(maxBurst/2))
	case watched:
		return later(later(start, w.reserved), w.budget.allows(0))
	case backlog:
		return later(start, w.reserved)
	default:
		return start
	}
}

// ordered returns the pull requests by priority, then in the order of the queue, because each test builds on the one ahead,
// and then by how long they have been due.
// A backlog starts with the newest, which is likeliest to be looked at.
func (w *worker) ordered() []*progress {
	return slices.SortedFunc(maps.Values(w.pulls), func(a, b *progress) int {
		byNumber := cmp.Compare(a.number, b.number)
		if a.priority == backlog {
			byNumber = -byNumber
		}
		return cmp.Or(cmp.Compare(b.priority, a.priority), cmp.Compare(a.position, b.position), a.due.Compare(b.due), byNumber)
	})
}
