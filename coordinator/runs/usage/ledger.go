package usage

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Key names a row. The fields that a grouping does not use are empty.
type Key struct {
	_                           struct{} `cbor:",toarray"`
	Tenant                      ci.TenantID
	Repo, Workflow, Step, Agent string
}

func (k Key) compare(o Key) int {
	return cmp.Or(cmp.Compare(k.Tenant, o.Tenant), cmp.Compare(k.Repo, o.Repo), cmp.Compare(k.Workflow, o.Workflow),
		cmp.Compare(k.Step, o.Step), cmp.Compare(k.Agent, o.Agent))
}

func stepKey(r *ci.Run, def *ci.Step) Key {
	key := Key{Tenant: r.Tenant, Repo: ci.RepoName(r.Source, r.Change), Workflow: r.WorkflowLabel(), Step: cmp.Or(def.Group(), def.ID)}
	if r.ForgeJob != nil {
		key.Repo = r.ForgeJob.Repo
	}
	return key
}

// entryID identifies an entry, whichever coordinator derives it and from whichever copy of the run.
type entryID [12]byte

func idOf(parts ...any) (id entryID) {
	sum := sha256.Sum256(fmt.Appendln(nil, parts...))
	copy(id[:], sum[:])
	return id
}

// ledger has the entries of one tenant and day. Merging ledgers is idempotent.
type ledger struct {
	Attempts map[entryID]attempt
	Tests    map[entryID]testedStep
}

func newLedger() *ledger {
	return &ledger{Attempts: map[entryID]attempt{}, Tests: map[entryID]testedStep{}}
}

func (l *ledger) size() int { return len(l.Attempts) + len(l.Tests) }

// merge adds the entries of o, and reports whether that has changed l.
func (l *ledger) merge(o *ledger) (changed bool) {
	for id, a := range o.Attempts {
		_, known := l.Attempts[id]
		if !known {
			l.Attempts[id] = a
			changed = true
		}
	}
	for id, t := range o.Tests {
		changed = l.addTests(id, t) || changed
	}
	return changed
}

// ledgers has a ledger for each day.
type ledgers map[string]*ledger

func dayOf(t time.Time) string { return t.UTC().Format(time.DateOnly) }

func (ls ledgers) at(t time.Time) *ledger {
	day := dayOf(t)
	if ls[day] == nil {
		ls[day] = newLedger()
	}
	return ls[day]
}

// outcome is how an attempt counts. The numbers are stored.
type outcome int

const (
	undecided outcome = iota // canceled, rejected, or part of a debug run
	passed
	failed
	reused
)

// attempt is the entry of a finished attempt, which never changes. The field names are stored.
type attempt struct {
	Key     Key
	Outcome outcome
	Started bool
	End     int64 // Unix milliseconds
	// Duration is that of the command. For a reused result, it is that of the original.
	Wait, Slot, Duration time.Duration
	Reserved, Peak       int64 `cbor:",omitempty"` // bytes of memory; 0 is unknown
	Hits, Misses         int64 `cbor:",omitempty"` // in tool caches
}

// addAttempts adds each finished attempt of a run on the day of its end.
func (ls ledgers) addAttempts(v *state.View, r *ci.Run) {
	if r.ForgeRunner() != nil && state.ForgeRunnerOf(v, r.ID) != nil {
		return // an entry never changes, and the leader may still learn the repository of the runner's job
	}
	for i, s := range r.Steps {
		for _, a := range s.Attempts {
			if a.Live() {
				continue
			}
			entry, end := timesOf(a)
			entry.End = end.UnixMilli()
			entry.Key = stepKey(r, &r.Workflow.Steps[i])
			entry.Key.Agent = hostOf(v, a)
			if !isDebug(r) {
				entry.Outcome = outcomeOf(a)
				entry.Reserved = r.Workflow.Steps[i].OwnResources(a.Resources).Memory // the peak leaves out service containers too
				entry.Peak = a.Usage.MaxMemory
			}
			for _, c := range a.ToolCaches {
				entry.Hits += c.Hits
				entry.Misses += c.Misses
			}
			ls.at(end).Attempts[idOf(r.ID, s.ID, a.ID, a.Fence)] = entry
		}
	}
}

func isDebug(r *ci.Run) bool { return r.Debug != nil }

func outcomeOf(a *ci.Attempt) outcome {
	switch {
	case a.Reused != nil:
		return reused
	case a.State == ci.AttemptSucceeded:
		return passed
	case a.State == ci.AttemptFailed, a.State == ci.AttemptTimedOut, a.State == ci.AttemptLost:
		return failed
	}
	return undecided
}

// timesOf returns an entry with an attempt's times, and when the attempt ended. StartedAt and FinishedAt
// come from the agent's clock, so the cluster's time bounds the preparation where it is known.
func timesOf(a *ci.Attempt) (entry attempt, end time.Time) {
	if a.Reused != nil {
		return attempt{Duration: a.Reused.Duration}, a.QueuedAt
	}
	wait, assigned := waitOf(a, a.FinishedAt)
	entry.Wait = wait
	if a.Agent == "" {
		return entry, assigned
	}
	entry.Started = !a.StartedAt.IsZero()
	preparing := a.FinishedAt.Sub(assigned)
	if entry.Started {
		entry.Duration = max(0, a.FinishedAt.Sub(a.StartedAt))
		preparing = a.StartedAt.Sub(assigned)
	}
	if entry.Started && a.RunningTime != 0 {
		preparing = min(preparing, a.RunningTime.Sub(a.AssignedAt))
	}
	entry.Slot = max(0, preparing) + entry.Duration
	return entry, assigned.Add(entry.Slot)
}

// hostOf names an attempt's agent. The hosts of a pool that scales have ever-new names, so they share one.
func hostOf(v *state.View, a *ci.Attempt) string {
	if a.Agent == "" {
		return ""
	}
	agent := cmp.Or(v.Agent(a.Agent), &ci.Agent{})
	node := cmp.Or(v.Node(string(a.Agent)), &ci.Node{})
	if node.Scaled || state.ScalingOf(v).HostOf(a.Agent) != nil {
		return "pool " + cmp.Or(node.Pool, agent.Pool, ci.DefaultPool)
	}
	return cmp.Or(a.AgentName, agent.Name, node.Name, string(a.Agent))
}
