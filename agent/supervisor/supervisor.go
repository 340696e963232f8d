// Package supervisor makes what runs on a host equal to what is assigned to
// it: one worker per attempt, each a machine that moves by one journalled
// transition at a time, so that an agent that stops anywhere goes on there.
// DESIGN.md has the diagram and the reasons.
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

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/lifecycle"
)

// Supervisor owns the attempts of a host. It is safe for concurrent use.
type Supervisor struct {
	deps    Deps
	journal *Journal
	leases  *leases
	bucket  nearness

	// folders keeps the sweep from taking a folder away that a worker has just found.
	folders sync.RWMutex

	// mu is never held over a disk or a call: heartbeats need it, and one disk that
	// hangs would have all that runs here declared lost.
	mu      sync.Mutex
	tasks   *lifecycle.Tasks // nil before Run
	seen    Index
	workers map[ci.AttemptID]*worker
	over    *recent       // attempts that ended here, against sets that are behind
	undone  *recent       // likewise, before the coordinators' state was recovered: it may not know
	closing bool          // nothing new is taken
	taken   int           // attempts, since the start and those adopted then
	idle    chan struct{} // closed and replaced whenever a worker ends
	round   chan struct{} // given once a round of keepLeases, to whoever waits; see Pulse
	changed chan struct{} // capacity 1: progress that a heartbeat should tell
}

// New reads the journal and adopts what an earlier agent left: workspaces and
// caches are held again when it returns. Run then goes on with the attempts.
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
		journal.relieve = d.Disk.Relieve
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
		over: newRecent(4096), undone: newRecent(1), idle: make(chan struct{}), round: make(chan struct{}), changed: make(chan struct{}, 1),
	}
	// One that is shipped may have given its workspace to another already, who is to have it.
	sort.SliceStable(entries, func(i, j int) bool { return entries[i].Stage == StageShipped && entries[j].Stage != StageShipped })
	for i := range entries {
		e := entries[i]
		if e.Workspace.Dir != "" {
			d.Workspaces.Adopt(e.Assignment.Attempt, e.Workspace)
		}
		if len(e.Caches) > 0 {
			d.Caches.Adopt(&e.Assignment, e.Caches)
		}
		w := newWorker(s, e)
		w.mayRun = e.Stage == StageStarted
		s.workers[e.Assignment.Attempt] = w
	}
	s.taken = len(entries)
	if len(entries) > 0 {
		d.Log.Info("attempts of an earlier agent are taken up again", "attempts", len(entries))
	}
	return s, nil
}

// Run works until ctx ends. Steps run on then, and a later agent adopts them.
func (s *Supervisor) Run(ctx context.Context) error {
	tasks := lifecycle.NewTasks(ctx)
	s.mu.Lock()
	s.tasks = tasks
	for _, w := range s.workers {
		s.start(w)
	}
	s.mu.Unlock()
	tasks.Go("leases", s.keepLeases)
	s.sweeps()
	return tasks.Run(ctx)
}

// start runs a worker; the caller holds mu.
func (s *Supervisor) start(w *worker) {
	s.tasks.Go("attempt "+string(w.id), func(ctx context.Context) {
		if w.run(ctx) {
			s.ended(w)
		}
	})
}

func (s *Supervisor) ended(w *worker) {
	if s.deps.Disk != nil {
		defer s.deps.Disk.Ended()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.workers, w.id)
	s.over.add(w.id)
	close(s.idle)
	s.idle = make(chan struct{})
}

// Set takes a coordinator's set of assignments, the full one or a delta, of
// the given age; one older than the last is ignored and answered with false.
// What is assigned and unknown begins; what is not assigned any more is
// stopped and cleaned up.
func (s *Supervisor) Set(at Index, full bool, assigned []Assignment, removed []ci.AttemptID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if at.Before(s.seen) {
		s.deps.Log.Info("a coordinator that is behind sent its set; it is ignored", "index", at, "seen", s.seen)
		return false
	}
	if at.Epoch > s.seen.Epoch {
		s.undone, s.over = s.over, newRecent(4096)
	}
	s.seen = at
	named := map[ci.AttemptID]bool{}
	for _, a := range assigned {
		named[a.Attempt] = true
		s.take(a)
	}
	for _, id := range removed {
		if w := s.workers[id]; w != nil {
			w.drop()
		}
	}
	if full {
		for id, w := range s.workers {
			if !named[id] {
				w.drop()
			}
		}
	}
	return true
}

// take makes or updates the worker of an assignment; the caller holds mu.
func (s *Supervisor) take(a Assignment) {
	w := s.workers[a.Attempt]
	switch {
	case w != nil:
		w.learnRepo(a.Source.Repo)
	case a.Attempt == "" || filepath.Base(string(a.Attempt)) != string(a.Attempt):
		s.deps.Log.Error("an assignment is ignored: its id cannot be a file's name", "attempt", a.Attempt)
		return
	case s.over.has(a.Attempt):
		return // the coordinator does not know yet
	case s.closing, s.deps.MaxAttempts > 0 && s.taken >= s.deps.MaxAttempts:
		return // not accepted, it goes to another agent
	default:
		s.taken++
		s.deps.chooseEngine(&a)
		w = newWorker(s, Entry{Assignment: a, BootID: s.deps.BootID})
		w.forgotten = a.State >= ci.AttemptAccepted || s.undone.has(a.Attempt)
		if w.forgotten {
			w.launch.commit() // it may have run
		}
		s.workers[a.Attempt] = w
		if s.tasks != nil {
			s.start(w)
		}
	}
	if a.Want != ci.WantRun {
		w.want(a.Want, a.WantReason)
	}
}

// Attempts names the attempts in hand.
func (s *Supervisor) Attempts() []ci.AttemptID {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.workers))
}

// Taken returns how many attempts were taken since the start, those of an earlier agent
// included that were taken up then.
func (s *Supervisor) Taken() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.taken
}

// Seen returns the highest index taken.
func (s *Supervisor) Seen() Index {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.seen
}

// Progress returns what there is to tell of every attempt that was accepted.
func (s *Supervisor) Progress() []Progress {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := []Progress{}
	var trouble error
	if s.deps.Trouble != nil {
		trouble = s.deps.Trouble()
	}
	for _, w := range s.workers {
		if p := w.progress(); p.State != 0 {
			if trouble != nil && p.State == ci.AttemptReporting {
				p.Note = words("waiting for S3: "+trouble.Error(), maxNote)
			}
			all = append(all, p)
		}
	}
	return all
}

// Changed receives when Progress has news that should not wait for the next
// heartbeat.
func (s *Supervisor) Changed() <-chan struct{} { return s.changed }

// Nudge makes Changed receive: something beside progress has news.
func (s *Supervisor) Nudge() { s.change() }

// Knows reports whether the attempt is not over here.
func (s *Supervisor) Knows(id ci.AttemptID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.workers[id] != nil
}

func (s *Supervisor) change() {
	select {
	case s.changed <- struct{}{}:
	default: // it is known already
	}
}

// Hint tells that a step has put a report below its LOG_PATH, with its body; nil for
// one that only the store has.
func (s *Supervisor) Hint(attempt ci.AttemptID, name string, body []byte) {
	s.mu.Lock()
	w := s.workers[attempt]
	s.mu.Unlock()
	if w != nil {
		w.hint(name, body)
	}
}

// CloseDoor takes no more attempts; what runs goes on.
func (s *Supervisor) CloseDoor() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closing = true
}

// CancelAll cancels every attempt, as at the end of a fleet of one machine, and
// takes no more. It returns the longest time that one of them may take to end by itself.
func (s *Supervisor) CancelAll(reason ci.Reason) (grace time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closing = true
	for _, w := range s.workers {
		w.want(ci.WantCancel, reason)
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
