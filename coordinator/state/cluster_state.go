// Package state holds a cluster's replicated state, and is the only code that changes it.
//
// The package is deterministic: the same log yields the same state on every coordinator. Applying an entry reads no
// clock, generates no random numbers, starts no goroutine and does no I/O. Time comes from the entry's [Stamp], and
// IDs and random values come from its commands.
//
// # How a command is applied
//
//  1. A caller wraps an [Op], such as [CancelRun], in a [Command] and passes it to a [Proposer].
//  2. Package consensus checks that all coordinators can read the op ([Needs]). The leader batches commands into an
//     [Entry], stamps and encodes it ([PackEntry]), and commits it through Raft.
//  3. Every coordinator decodes the committed entry ([DecodeEntry]) and calls [Store.Apply], in log order.
//  4. Apply runs the commands in order. It skips one whose idempotency key it has seen, and otherwise calls the op's
//     apply method, which validates the op against the current tables and then replaces rows.
//  5. Each replaced row updates its table's indexes, and is reported to the event recorder and the checksum.
//  6. Apply publishes a new immutable [View] and wakes each [Watcher].
//  7. The Proposer returns the command's result once its own coordinator has applied the entry.
//
// Ops are validated after the commit, so a refused command is still in the log, and every coordinator refuses it.
//
// To follow the code, read cluster_store.go and then a small feature such as workflow_variables.go. DESIGN.md
// explains how to add an op, a table or a field.
package state

import (
	"context"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Stamp is the time at which the leader proposed an entry.
type Stamp struct {
	Wall    time.Time // UTC; for display and cron schedules
	Cluster ci.ClusterTime
	// Unsettled is how far Wall has recently jumped forward. That time does not count towards a deletion.
	Unsettled time.Duration `json:",omitempty"`
}

// Command is a request by Actor to apply Op.
//
// Key is an optional idempotency key, which is remembered per tenant for 24 hours of cluster time. Only ops that
// implement keyed honor it. Internal commands leave it empty, because they are idempotent by ID, fence or state rank.
type Command struct {
	Key   string
	Actor ci.Actor
	Op    Op
}

// Entry is one entry of the replicated log: a batch of commands that share a timestamp.
type Entry struct {
	Stamp    Stamp
	Commands []Command
}

// Op is an operation on the state: a pointer to one of this package's op structs. The unexported method keeps other
// packages from implementing it. An op must not be modified after it is passed to a Proposer.
type Op interface {
	// Name returns the name under which the op is stored in the log, such as "run.create". It never changes.
	Name() string
	// apply validates the op and then changes the tables. An error rolls nothing back, so apply must finish its
	// checks before its first write. The exception is ReportAttempt, which audits a late result and then refuses it.
	apply(*tx) error
}

// Proposer commits a command to the log. Propose works on any member, and returns once that member has applied the
// entry. index is the entry's index. err is the op's result, or ci.Unavailable if no leader confirmed the command.
type Proposer interface {
	Propose(ctx context.Context, c Command) (index uint64, err error)
}

// Cluster is a cluster's identity.
type Cluster struct {
	ID    string
	Seed  []byte // secret from which names of caches and the like are derived
	Epoch uint64 // increases with each snapshot restore and recovery
}
