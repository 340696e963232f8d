package policy

import (
	"fmt"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Priority moves a pull request forward in its queue.
type Priority string

// The priorities. PriorityNormal is stored as the empty string.
const (
	PriorityNormal Priority = "normal"
	PriorityHigh   Priority = "high"   // passes those that wait
	PriorityUrgent Priority = "urgent" // also passes those under test, which are then tested again
)

// Valid reports whether p is one of the priorities.
func (p Priority) Valid() bool {
	return p == PriorityNormal || p == PriorityHigh || p == PriorityUrgent
}

// MaxOvertaken is how often priorities can push one pull request back, so that none waits indefinitely.
const MaxOvertaken = 3

// Pause stops the merges into one branch, except urgent ones. Tests continue.
type Pause struct {
	Repo   string // see RepoKey
	Base   string
	By     ci.Actor
	Reason string
	At     time.Time
}

// String says who paused the queue and why.
func (p *Pause) String() string { return fmt.Sprintf("paused by %s: %s", p.By, p.Reason) }

func (p *Pull) rank() time.Time {
	if p.Rank.IsZero() {
		return p.QueuedAt
	}
	return p.Rank
}

// Queue returns the queue of a base branch in order. all holds the pull requests of the repository.
func Queue(all []*Pull, base string) []*Pull {
	queue := slices.DeleteFunc(slices.Clone(all), func(p *Pull) bool { return p.Base != base || !p.State.InQueue() })
	slices.SortFunc(queue, func(a, b *Pull) int {
		if a.Before(b) {
			return -1
		}
		return 1
	})
	return queue
}

// Ahead returns the pull requests before p in its queue, in order.
func (p *Pull) Ahead(all []*Pull) []*Pull {
	return slices.DeleteFunc(Queue(all, p.Base), func(o *Pull) bool { return o.Number == p.Number || p.State.InQueue() && !o.Before(p) })
}

// Overtake moves p forward as far as its priority allows. It returns changed copies of the pull requests that it has passed.
func (p *Pull) Overtake(all []*Pull) (passed []*Pull) {
	if p.Priority == "" || !p.State.InQueue() {
		return nil
	}
	ahead := p.Ahead(all)
	i := len(ahead)
	for ; i > 0 && p.passes(ahead[i-1]); i-- {
		o := *ahead[i-1]
		o.Overtaken++
		passed = append(passed, &o)
	}
	if len(passed) == 0 {
		return nil
	}
	gap := time.Second
	if i > 0 && ahead[i-1].rank().Before(ahead[i].rank()) {
		gap = ahead[i].rank().Sub(ahead[i-1].rank()) / 2
	}
	p.Rank = ahead[i].rank().Add(-gap)
	return passed
}

func (p *Pull) passes(o *Pull) bool {
	switch {
	case o.State == PullMerging || o.Overtaken >= MaxOvertaken || o.Priority == PriorityUrgent:
		return false
	case p.Priority == PriorityUrgent:
		return true
	}
	return o.Priority == "" && o.State == PullQueued
}
