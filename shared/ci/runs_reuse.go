package ci

import "time"

// WaitReuse is the wait code of a step for which the leader looks up an earlier result.
const WaitReuse WaitCode = "reuse_lookup"

// Reuse is the progress of a step with SkipIfPassed in its present generation. It is replaced, never edited.
type Reuse struct {
	// Decided is set once the lookup has ended. Miss says why the step executes, and is empty for a hit.
	Decided bool   `json:",omitempty"`
	Miss    string `json:",omitempty"`
	// Saved is set once the leader has handled the result of the execution. NotSaved says why later runs cannot use it.
	Saved    bool   `json:",omitempty"`
	NotSaved string `json:",omitempty"`
}

// ReusedAttempt names the attempt that produced a reused result. It belongs to the step with the
// same ID in another run of the same tenant.
type ReusedAttempt struct {
	Run      RunID
	RunName  string `json:",omitempty"` // such as ci#12
	Number   int
	Fence    uint64
	Duration time.Duration
}

// AwaitsLookup reports whether the step is ready, and waits for the lookup of an earlier result.
func (s *StepRun) AwaitsLookup() bool {
	return s.Reuse != nil && !s.Reuse.Decided && s.State == StepPending
}

// AwaitsSave reports whether the step has executed and ended, and its result is not in the index yet.
func (s *StepRun) AwaitsSave() bool {
	return s.Reuse != nil && s.Reuse.Miss != "" && !s.Reuse.Saved && s.State.Terminal() && s.Result != ""
}

// ReusedFrom returns the attempt whose result the step has in its present generation, or nil if that is its own.
func (s *StepRun) ReusedFrom() *ReusedAttempt {
	last := s.Last()
	if last == nil {
		return nil
	}
	return last.Reused
}

// MustExecute says why a step of the run may not reuse any result, or returns "".
func (r *Run) MustExecute(s *StepRun) string {
	switch {
	case r.NoCache:
		return "the run was started with --no-cache"
	case s.Generation > 1:
		return "a retry always executes"
	case r.Promotion() != nil || r.Target != nil:
		return "the run deploys or verifies a service"
	}
	return ""
}

// TimeSaved returns the total duration of the attempts whose results the run has reused.
func (r *Run) TimeSaved() (saved time.Duration) {
	for _, s := range r.Steps {
		from := s.ReusedFrom()
		if from != nil {
			saved += from.Duration
		}
	}
	return saved
}
