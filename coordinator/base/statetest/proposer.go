// Package statetest applies commands to a state in tests, as a cluster of one coordinator would.
package statetest

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Proposer encodes commands as log entries and applies them immediately. It is safe for
// concurrent use. Its functions are called one at a time, and must not propose.
type Proposer struct {
	Store *state.Store
	// Stamp returns the time of an entry. By default both clocks follow time.Now.
	Stamp func(index uint64) state.Stamp
	// Separate gives each command of ProposeAll its own entry.
	Separate bool
	// Fault can lose an entry before it is applied, or its answer afterwards. Optional.
	Fault func(ctx context.Context, cmds []state.Command) (before, after error)
	// Applied observes each entry. Optional.
	Applied func(Applied)

	mu     sync.Mutex
	counts map[string]int
}

// Applied is an entry with its results.
type Applied struct {
	Before *state.View
	Entry  state.Entry
	Data   []byte
	Errs   []error
}

// Clock returns a Stamp function that takes the cluster time from now.
func Clock(now func() ci.ClusterTime) func(uint64) state.Stamp {
	return func(uint64) state.Stamp { return state.Stamp{Wall: time.Now().UTC(), Cluster: now()} }
}

// Propose implements state.Proposer.
func (p *Proposer) Propose(ctx context.Context, c state.Command) (uint64, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	index, errs := p.commit(ctx, []state.Command{c})
	return index, errs[0]
}

// ProposeAll applies commands in order and returns the error of each.
func (p *Proposer) ProposeAll(ctx context.Context, cmds []state.Command) []error {
	if !p.Separate {
		return p.ProposeEntry(ctx, cmds)
	}
	errs := make([]error, len(cmds))
	for i, c := range cmds {
		_, errs[i] = p.Propose(ctx, c)
	}
	return errs
}

// ProposeEntry applies commands as one entry, also with Separate.
func (p *Proposer) ProposeEntry(ctx context.Context, cmds []state.Command) []error {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, errs := p.commit(ctx, cmds)
	return errs
}

func (p *Proposer) commit(ctx context.Context, cmds []state.Command) (uint64, []error) {
	fail := func(err error) (uint64, []error) { return 0, slices.Repeat([]error{err}, len(cmds)) }
	var before, after error
	if p.Fault != nil {
		before, after = p.Fault(ctx, cmds)
	}
	if before != nil {
		return fail(before)
	}
	view, now := p.Store.View(), time.Now().UTC()
	index := view.Index() + 1
	entry := state.Entry{Stamp: state.Stamp{Wall: now, Cluster: ci.ClusterTime(now.UnixNano())}, Commands: cmds}
	if p.Stamp != nil {
		entry.Stamp = p.Stamp(index)
	}
	data, err := EncodeEntry(entry)
	if err != nil {
		return fail(err)
	}
	if p.counts == nil {
		p.counts = map[string]int{}
	}
	for _, c := range cmds {
		p.counts[c.Op.Name()]++
	}
	errs := p.Store.ApplyEntry(index, data)
	if p.Applied != nil {
		p.Applied(Applied{Before: view, Entry: entry, Data: data, Errs: errs})
	}
	if after != nil {
		return fail(after)
	}
	return index, errs
}

// SetFault replaces Fault while other goroutines may propose.
func (p *Proposer) SetFault(fault func(context.Context, []state.Command) (before, after error)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.Fault = fault
}

// Count returns how many commands with an op's name have reached the state.
func (p *Proposer) Count(op string) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.counts[op]
}

// Refuse returns a Fault that loses every entry with err.
func Refuse(err error) func(context.Context, []state.Command) (before, after error) {
	return func(context.Context, []state.Command) (error, error) { return err, nil }
}

// LoseFirst returns a Fault that loses the first n entries that begin with the named op.
func LoseFirst(n int, op string) func(context.Context, []state.Command) (before, after error) {
	return func(_ context.Context, cmds []state.Command) (error, error) {
		if n == 0 || cmds[0].Op.Name() != op {
			return nil, nil
		}
		n--
		return Lost(true, false)
	}
}

// Lost returns the errors of a Fault for a leader that fails before or after it commits an entry.
func Lost(before, after bool) (beforeErr, afterErr error) {
	lost := ci.Errorf(ci.Unavailable, "the leader was lost")
	if before {
		beforeErr = lost
	}
	if after {
		afterErr = lost
	}
	return beforeErr, afterErr
}

// EncodeEntry returns the bytes of an entry in the log.
func EncodeEntry(e state.Entry) ([]byte, error) {
	packed := make([]state.Packed, len(e.Commands))
	for i, c := range e.Commands {
		var err error
		if packed[i], err = state.Pack(c); err != nil {
			return nil, err
		}
	}
	return state.PackEntry(e.Stamp, packed)
}
