package consensus

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Propose commits a command and returns once this node has applied it. It returns the entry's index and the
// state machine's error. A follower forwards the command to the leader, and waits briefly if there is none.
// With a context from Lead or InTerm, the command is accepted only in that term.
//
// ci.Unavailable means that there is no leader or, if the message says that the outcome is unknown, that the
// command may have been applied. Repeating it with the same key is safe. A command larger than MaxBatch is
// ci.Invalid.
func (n *Node) Propose(ctx context.Context, c state.Command) (index uint64, err error) {
	out := n.proposeAll(ctx, []state.Command{c})[0]
	return out.index, out.err
}

// ProposeAll is like Propose for commands that must be applied in order. They are queued together, and if one
// is not admitted to the log, neither are those after it. It returns the error of each.
func (n *Node) ProposeAll(ctx context.Context, cmds []state.Command) []error {
	errs := make([]error, len(cmds))
	for i, out := range n.proposeAll(ctx, cmds) {
		errs[i] = out.err
	}
	return errs
}

func (n *Node) proposeAll(ctx context.Context, cmds []state.Command) []outcome {
	if len(cmds) == 0 {
		return nil
	}
	cmds, err := n.ensureLevel(ctx, cmds)
	if err != nil {
		return failAll(len(cmds), err)
	}
	return n.submit(ctx, cmds)
}

// submit commits commands that every member can read.
func (n *Node) submit(ctx context.Context, cmds []state.Command) (outs []outcome) {
	packed, refused := packAll(cmds)
	if len(packed) > 0 {
		n.Patiently(ctx, func() bool {
			var local bool
			if outs, local = n.proposeLocal(ctx, packed); !local && termOf(ctx) == nil {
				outs = n.proposeRemote(ctx, packed)
			} else if !local {
				outs = failAll(len(packed), n.notLeaderError())
			}
			return termOf(ctx) != nil || !allUnsent(outs)
		})
	}
	return append(outs, failAll(len(cmds)-len(packed), refused)...)
}

// allUnsent reports whether every command failed with an Unsent error.
func allUnsent(outs []outcome) bool {
	return !slices.ContainsFunc(outs, func(o outcome) bool { return !Unsent(o.err) })
}

// proposeLocal commits commands as the leader. open is false if this node is not the leader.
func (n *Node) proposeLocal(ctx context.Context, cmds []state.Packed) (outs []outcome, open bool) {
	if !n.queue.isOpen() {
		return nil, false
	}
	sent, refused := unpackAll(cmds)
	return n.enqueueAndWait(ctx, sent, failAll(len(cmds), refused))
}

// enqueueAndWait queues the commands and stores their outcomes at the start of outs.
func (n *Node) enqueueAndWait(ctx context.Context, sent []*request, outs []outcome) (_ []outcome, open bool) {
	if len(sent) > 0 {
		open, err := n.enqueue(ctx, sent...)
		if !open {
			return nil, false
		}
		if err != nil {
			return failAll(len(outs), err), true
		}
	}
	// Wait in reverse order, so that a cancellation never withdraws a command while later ones stay queued.
	for i, w := range slices.Backward(sent) {
		outs[i] = n.await(ctx, w)
	}
	return outs, true
}

// packAll encodes commands until one fails, and returns those before it with the error.
func packAll(cmds []state.Command) (packed []state.Packed, refused error) {
	for _, c := range cmds {
		data, err := state.Pack(c)
		if err != nil {
			return packed, ci.Errorf(ci.Invalid, "cannot propose a change: %w", err)
		}
		if len(data) > MaxBatch {
			return packed, tooLarge(c.Op, len(data))
		}
		packed = append(packed, data)
	}
	return packed, nil
}

func tooLarge(op state.Op, bytes int) error {
	return ci.Errorf(ci.Invalid, "cannot propose %s: it has %d bytes, more than %d; keep large content in the object store", op.Name(), bytes, MaxBatch)
}

// unpackAll decodes commands until one fails, and returns those before it with the error. Every command must
// pass through it before entering the log, because an unreadable one would halt every member, and again at
// each restart.
func unpackAll(cmds []state.Packed) (ws []*request, refused error) {
	for _, data := range cmds {
		c, err := state.Unpack(data)
		if err != nil {
			return ws, ci.Errorf(ci.Invalid, "cannot propose a change: no coordinator could read it again: %w", err)
		}
		if len(data) > MaxBatch {
			return ws, tooLarge(c.Op, len(data))
		}
		ws = append(ws, &request{cmd: data, decoded: c, done: make(chan outcome, 1)})
	}
	return ws, nil
}

// Verify is a linearizable read barrier. When it returns nil, the leader had a quorum after the call began,
// and this node has applied everything acknowledged before the call. With a context from Lead or InTerm, it
// verifies this node's leadership in that term.
//
// It commits a new entry, because Raft's VerifyLeader can count responses to heartbeats sent before the call.
func (n *Node) Verify(ctx context.Context) (err error) {
	n.Patiently(ctx, func() bool {
		out, local := n.verifyLocal(ctx)
		if err = out.err; !local && termOf(ctx) == nil {
			err = n.verifyRemote(ctx)
		} else if !local {
			err = n.notLeaderError()
		}
		return termOf(ctx) != nil || !Unsent(err)
	})
	return err
}

func (n *Node) verifyLocal(ctx context.Context) (out outcome, open bool) {
	w := &request{verify: true, done: make(chan outcome, 1)}
	open, err := n.enqueue(ctx, w)
	if err != nil || !open {
		return outcome{err: err}, open
	}
	return n.await(ctx, w), true
}

// enqueue queues all of ws or none. open is false if this node is not the leader in the required term.
func (n *Node) enqueue(ctx context.Context, ws ...*request) (open bool, err error) {
	if err := ctx.Err(); err != nil {
		return true, contextError(ctx, "nothing was changed")
	}
	if t := termOf(ctx); t != nil {
		for _, w := range ws {
			w.term = t.number
		}
	}
	return n.queue.push(ws...)
}

// await returns the outcome of w. If ctx ends first, it withdraws w if that is still queued.
func (n *Node) await(ctx context.Context, w *request) outcome {
	select {
	case out := <-w.done:
		return out
	case <-ctx.Done():
		if n.queue.remove(w) {
			return outcome{err: contextError(ctx, "nothing was changed")}
		}
		return outcome{err: contextError(ctx, unknownOutcome)}
	}
}

const unknownOutcome = "outcome unknown: repeat with the same idempotency key"

func contextError(ctx context.Context, outcome string) error {
	kind := ci.Unavailable
	if errors.Is(ctx.Err(), context.Canceled) {
		kind = ci.Canceled
	}
	return ci.Errorf(kind, "gave up waiting for the log; %s: %w", outcome, context.Cause(ctx))
}

func (n *Node) notLeaderError() error {
	if addr, ok := n.Leader(); ok {
		return unsent{ci.Errorf(ci.Unavailable, "this coordinator is not the leader (the leader is at %s); nothing was changed, try again", addr)}
	}
	return unsent{ci.Errorf(ci.Unavailable, "the cluster has no leader at the moment; nothing was changed, try again")}
}

// commit appends the batch as one entry, waits until it is applied, and delivers each request's outcome. It
// returns Raft's error.
func (n *Node) commit(t *term, batch []*request) error {
	stamp := n.checkedStamp(t)
	n.commits.Start()
	index, errs, err := n.append(stamp, batch)
	n.commits.Stop()
	i := 0
	for _, w := range batch {
		out := outcome{index: index, err: err}
		if err == nil && !w.verify {
			out.err = errs[i]
			i++
		}
		w.done <- out
	}
	return err
}

// appendCommand commits one command of a term that is not published yet.
func (n *Node) appendCommand(t *term, c state.Command) error {
	packed, err := packAll([]state.Command{c})
	if err != nil {
		return err
	}
	cmds, err := unpackAll(packed)
	if err != nil {
		return err
	}
	_, errs, err := n.append(n.stamp(t), cmds)
	if err != nil {
		return err
	}
	return errs[0]
}

// append commits one entry, and returns its index and the state machine's error for each command.
func (n *Node) append(s state.Stamp, batch []*request) (uint64, []error, error) {
	cmds, decoded := make([]state.Packed, 0, len(batch)), make([]state.Command, 0, len(batch))
	for _, w := range batch {
		if !w.verify {
			cmds, decoded = append(cmds, w.cmd), append(decoded, w.decoded)
		}
	}
	data, err := state.PackEntry(s, cmds)
	if err != nil {
		return 0, nil, ci.Errorf(ci.Internal, "cannot propose changes: %w", err)
	}
	if len(data) > MaxEntry {
		return 0, nil, ci.Errorf(ci.Internal, "cannot propose %d changes: their entry has %d bytes, more than %d", len(cmds), len(data), MaxEntry)
	}
	n.fsm.proposed.Store(&proposal{data, state.Entry{Stamp: s, Commands: decoded}})
	// No timeout: it would only limit the wait for Raft's main loop, not for the commit.
	f := n.raft.Apply(data, 0)
	err = n.awaitWrite(f)
	if err != nil {
		return 0, nil, n.raftError(err)
	}
	if err, halted := f.Response().(error); halted {
		return 0, nil, err
	}
	errs, ok := f.Response().([]error)
	if !ok || len(errs) != len(cmds) {
		panic(fmt.Sprintf("consensus: %d commands were answered with %v", len(cmds), f.Response()))
	}
	n.recordStats(len(data), len(cmds))
	return f.Index(), errs, nil
}

func (n *Node) raftError(err error) error {
	switch {
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return n.notLeaderError()
	default:
		return ci.Errorf(ci.Unavailable, "the change was in flight when this coordinator lost leadership; %s: %w", unknownOutcome, err)
	}
}

func (n *Node) recordStats(bytes, commands int) {
	n.entries.Add(1)
	n.commands.Add(uint64(commands))
	for {
		old := n.largest.Load()
		if uint64(bytes) <= old || n.largest.CompareAndSwap(old, uint64(bytes)) {
			return
		}
	}
}
