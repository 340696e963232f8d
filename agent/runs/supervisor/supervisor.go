// Package supervisor runs the attempts that are assigned to an agent. Each attempt has a worker: a state
// machine that records every transition in an on-disk journal. DESIGN.md explains the design.
//
// # Adoption after a restart
//
// A step does not depend on the agent process. While the agent is down, the step keeps running, its runtime
// retains its output and exit status, and the gateway serves its endpoints. The next agent process adopts it
// as follows:
//
//  1. New loads each attempt's last Entry from the journal, reserves its workspace and caches again, and
//     creates its worker. Run starts the workers without waiting for a coordinator.
//  2. The worker reopens the attempt's log (ensureLog). If the host's boot ID has changed, the step cannot
//     have survived, and an attempt without an outcome ends as lost.
//  3. The worker repeats the transition for the journaled Stage (advance). Transitions are idempotent, so it
//     does not matter how far the previous process got.
//  4. For a started step, that transition is watch. It resumes renewing the lease and reopens the endpoints
//     with the journaled credentials (reattach). It then calls Runtime.Start with the journaled handle, which
//     has no effect if the step is running or has exited. If this process lacks the step's executor, watch
//     leaves the step for a later process instead (awaitExecutor).
//  5. The worker reads output from the cursor stored with the log, so no line is lost or repeated. Secrets
//     are never journaled, so it first fetches them again for masking (restoreMasking). The output of a
//     step with secrets thus waits for a coordinator, and is withheld if the coordinator refuses them. The
//     worker also asks the gateway for reports that it missed (mergeGatewayReports).
//  6. The worker waits for the exit, which may already have happened, and finishes as usual. The timeout
//     still counts from the original start.
//
// Once a coordinator is connected, Set cancels the adopted attempts that are no longer assigned. An accepted
// attempt that is missing from the journal is reported as lost and never run again (abandonUnjournaled).
// Containers and directories that belong to no worker are swept.
package supervisor

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/relay"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/hostfault"
	"github.com/slipway-ci/slipway/shared/wire"
)

// Supervisor owns the attempts of a host. It is safe for concurrent use.
type Supervisor struct {
	deps     Deps
	journal  *Journal
	leases   *leases
	uploads  uploadLatency
	sessions relay.Table // of shells

	// dirsMu keeps a sweep from renaming a directory that a new worker has just begun to use.
	dirsMu sync.RWMutex

	// mu is never held during disk I/O or an RPC. Heartbeats need it, so one hung disk would otherwise cause
	// every attempt on the host to be declared lost.
	mu           sync.Mutex
	tasks        *lifecycle.Tasks // nil before Run
	seen         wire.Index
	workers      map[ci.AttemptID]*worker
	finished     *recentSet    // attempts that ended here, which a stale set must not restart
	prevFinished *recentSet    // the same for the previous epoch; a recovered state may lack their results
	closing      bool          // no new attempts are taken
	taken        int           // number of attempts since startup, including adopted ones
	idle         chan struct{} // closed and replaced whenever a worker ends
	pulse        chan struct{} // maintainLeases offers a value after each pass; see Pulse
	changed      chan struct{} // capacity 1; see Changed
}

// New loads the journal and creates a worker for each attempt of the previous agent process. When it returns,
// their workspaces and caches are reserved again. Run resumes the attempts.
func New(d Deps) (*Supervisor, error) {
	journal, err := OpenJournal(filepath.Join(d.Dir, "journal"), d.Log)
	if err != nil {
		return nil, err
	}
	if d.RemoveAll == nil {
		d.RemoveAll = os.RemoveAll
	}
	if d.SecretsPrefix == "" {
		d.SecretsPrefix = filepath.Join(d.Dir, "secrets-")
	}
	if d.Disk != nil {
		journal.freeSpace = d.Disk.Relieve
	}
	seen, err := journal.LoadIndex()
	if err != nil {
		return nil, err
	}
	entries, err := journal.Load()
	if err != nil {
		return nil, err
	}
	s := &Supervisor{
		deps: d, journal: journal, leases: newLeases(), seen: seen, workers: map[ci.AttemptID]*worker{},
		finished: newRecentSet(4096), prevFinished: newRecentSet(1), idle: make(chan struct{}), pulse: make(chan struct{}), changed: make(chan struct{}, 1),
	}
	// A shipped attempt may already have released its workspace to another attempt. Adopt shipped attempts
	// first, so that the newer owner wins.
	sort.SliceStable(entries, func(i, j int) bool { return entries[i].Stage == StageShipped && entries[j].Stage != StageShipped })
	for i := range entries {
		e := entries[i]
		if e.Workspace.Dir != "" {
			d.Workspaces.Adopt(e.Assignment.Attempt, e.Workspace)
		}
		leases := e.Caches
		if e.Carried != nil {
			leases = append(slices.Clip(leases), CacheLease{Spec: ci.WorkspaceCache()})
		}
		if len(leases) > 0 {
			d.Caches.Adopt(&e.Assignment, leases)
		}
		w := newWorker(s, e)
		w.maybeStarted = e.Stage == StageStarted
		s.workers[e.Assignment.Attempt] = w
	}
	s.taken = len(entries)
	if len(entries) > 0 {
		d.Log.Info("resuming the attempts of the previous agent process", "attempts", len(entries))
	}
	return s, nil
}

// Run supervises attempts until ctx ends. It leaves their steps running for the next agent process to adopt.
func (s *Supervisor) Run(ctx context.Context) error {
	tasks := lifecycle.NewTasks(ctx)
	s.mu.Lock()
	s.tasks = tasks
	for _, w := range s.workers {
		s.start(w)
	}
	s.mu.Unlock()
	tasks.Go("leases", s.maintainLeases)
	s.startSweeps()
	return tasks.Run(ctx)
}

// start runs a worker; the caller holds mu.
func (s *Supervisor) start(w *worker) {
	s.tasks.Go("attempt "+string(w.id), func(ctx context.Context) {
		if w.run(ctx) {
			s.removeWorker(w)
		}
	})
}

func (s *Supervisor) removeWorker(w *worker) {
	if s.deps.Disk != nil {
		defer s.deps.Disk.Ended()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.workers, w.id)
	s.finished.add(w.id)
	close(s.idle)
	s.idle = make(chan struct{})
}

// Set applies a coordinator's set of assignments, either full or a delta, at the given index. It starts new
// attempts and cancels those that are no longer assigned, without waiting for either. It ignores a set that
// is older than the last one.
func (s *Supervisor) Set(at wire.Index, full bool, assigned []wire.Assignment, removed []ci.AttemptID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if at.Before(s.seen) {
		s.deps.Log.Info("ignoring an outdated assignment set from a lagging coordinator", "index", at, "seen", s.seen)
		return
	}
	if at.Epoch > s.seen.Epoch {
		s.prevFinished, s.finished = s.finished, newRecentSet(4096)
	}
	s.seen = at
	named := map[ci.AttemptID]bool{}
	for _, a := range assigned {
		named[a.Attempt] = true
		s.assign(a)
	}
	for _, id := range removed {
		if w := s.workers[id]; w != nil {
			w.unassign()
		}
	}
	if full {
		for id, w := range s.workers {
			if !named[id] {
				w.unassign()
			}
		}
	}
}

// assign creates or updates the worker of an assignment. The caller holds mu.
func (s *Supervisor) assign(a wire.Assignment) {
	w := s.workers[a.Attempt]
	switch {
	case w != nil:
		w.setRepoURL(a.Source.Repo)
	case a.Attempt == "" || filepath.Base(string(a.Attempt)) != string(a.Attempt):
		s.deps.Log.Error("ignoring an assignment whose ID is not a valid file name", "attempt", a.Attempt)
		return
	case s.finished.has(a.Attempt):
		return // the set predates the attempt's final report
	case s.closing, s.deps.MaxAttempts > 0 && s.taken >= s.deps.MaxAttempts:
		return // without an accept, the coordinator reassigns the step
	default:
		s.taken++
		s.deps.chooseEngine(&a)
		s.deps.confineTry(&a)
		w = newWorker(s, Entry{Assignment: a, BootID: s.deps.BootID})
		w.unjournaled = a.State >= ci.AttemptAccepted || s.prevFinished.has(a.Attempt)
		if w.unjournaled {
			w.launch.commit() // it may have run
		}
		s.workers[a.Attempt] = w
		if s.tasks != nil {
			s.start(w)
		}
	}
	if a.Want != ci.WantRun {
		w.setWant(a.Want, a.WantReason)
	}
}

// Attempts returns the IDs of the attempts that have a worker.
func (s *Supervisor) Attempts() []ci.AttemptID {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.workers))
}

// Taken returns the number of attempts taken since startup, including adopted ones.
func (s *Supervisor) Taken() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.taken
}

// Seen returns the index of the newest set of assignments applied.
func (s *Supervisor) Seen() wire.Index {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.seen
}

// uploadNote says why an attempt waits for the bucket. The error of another attempt could name another tenant's object.
func (s *Supervisor) uploadNote(w *worker) string {
	if s.deps.TroubleOf == nil || w.pathErr != nil {
		return hostfault.UploadWaits
	}
	own := s.deps.TroubleOf(w.path)
	if own == nil {
		return hostfault.UploadWaits
	}
	return truncateText(hostfault.UploadWaits+": "+own.Error(), maxNote)
}

// Progress returns the status of every accepted attempt, for a heartbeat.
func (s *Supervisor) Progress() []wire.Progress {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := []wire.Progress{}
	var trouble error
	if s.deps.Trouble != nil {
		trouble = s.deps.Trouble()
	}
	for _, w := range s.workers {
		if p := w.progress(); p.State != 0 {
			if trouble != nil && p.State == ci.AttemptReporting {
				p.Note = s.uploadNote(w)
			}
			all = append(all, p)
		}
	}
	return all
}

// Changed returns a channel that receives when Progress has a change that should not wait for the next
// regular heartbeat.
func (s *Supervisor) Changed() <-chan struct{} { return s.changed }

// Nudge signals Changed, for callers that need an early heartbeat for another reason.
func (s *Supervisor) Nudge() { s.notifyChanged() }

// Knows reports whether the attempt has a worker.
func (s *Supervisor) Knows(id ci.AttemptID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.workers[id] != nil
}

func (s *Supervisor) notifyChanged() {
	select {
	case s.changed <- struct{}{}:
	default: // a signal is already pending
	}
}

// Hint notifies the attempt's worker that the step has uploaded a report to its LOG_PATH. If body is nil, the
// worker reads the report from the store.
func (s *Supervisor) Hint(attempt ci.AttemptID, name string, body []byte) {
	s.mu.Lock()
	w := s.workers[attempt]
	s.mu.Unlock()
	if w != nil {
		w.addHint(name, body)
	}
}

// CloseDoor stops taking new attempts. Current attempts continue, and their endpoints stay open.
func (s *Supervisor) CloseDoor() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closing = true
}

// CancelAll cancels every attempt and stops taking new ones, as when a single-machine cluster shuts down. It
// returns the longest grace period of the attempts.
func (s *Supervisor) CancelAll(reason ci.Reason) (grace time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closing = true
	for _, w := range s.workers {
		w.setWant(ci.WantCancel, reason)
		grace = max(grace, w.grace)
	}
	return grace
}

// Idle returns once there is no attempt, or with an error when ctx ends.
func (s *Supervisor) Idle(ctx context.Context) error {
	for {
		s.mu.Lock()
		n, idle := len(s.workers), s.idle
		s.mu.Unlock()
		if n == 0 {
			return nil
		}
		select {
		case <-idle:
		case <-ctx.Done():
			return fmt.Errorf("%d attempts have not ended: %w", n, context.Cause(ctx))
		}
	}
}
