package state

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

// grouped returns the op that creates a run in the group "g".
func (w *world) grouped(id ci.RunID, limit int, policy ci.OnConflict) *CreateRun {
	w.t.Helper()
	hash, parts, err := PackWorkflow(&ci.Workflow{Name: "w", Steps: []ci.Step{def("s")}, Concurrency: &ci.Concurrency{Group: "g", Limit: limit, OnConflict: policy}})
	if err != nil {
		w.t.Fatal(err)
	}
	if w.s.View().Workflow(hash) == nil {
		w.must(&parts[0])
	}
	return &CreateRun{Run: ci.Run{ID: id, Tenant: "default", WorkflowHash: hash, Group: "g", Source: ci.Source{SHA: string(id)}}}
}

// failRun finishes a run of one step.
func (w *world) failRun(id ci.RunID) {
	w.t.Helper()
	w.must(&EndStep{Run: id, Step: "s", Generation: w.s.View().Run(id).Steps[0].Generation, State: ci.StepCanceled})
	w.must(&SetRun{Run: id, State: ci.RunCanceled})
}

// group has a letter for each run: active, waiting, superseded or finished.
func (w *world) group() (letters string) {
	for _, r := range rowsOf(w.s.View().t.runs) {
		switch {
		case r.State.Terminal():
			letters += "f"
		case r.Reason == ci.ReasonSuperseded:
			letters += "s"
		case r.Held:
			letters += "w"
		default:
			letters += "a"
		}
	}
	return letters
}

func TestConflictPolicies(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		policy        ci.OnConflict
		limit         int
		created, then string // after four runs, and after the first has finished
	}{
		{ci.ConflictQueue, 1, "awww", "faww"},
		{ci.ConflictQueue, 2, "aaww", "faaw"},
		{ci.ConflictCancelQueued, 1, "assw", "fssa"},
		{ci.ConflictCancelRunning, 1, "sssw", "fssa"},
		{ci.ConflictCancelRunning, 2, "ssww", "fsaw"},
		{ci.ConflictReject, 2, "aa", "fa"},
	} {
		w := newWorld(t)
		for i := range 4 {
			if op := w.grouped(ci.RunID(fmt.Sprint("r", i)), c.limit, c.policy); i < len(c.created) {
				w.must(op)
			} else {
				w.fails(op, ci.Conflict)
			}
		}
		created := w.group()
		if w.failRun("r0"); created != c.created || w.group() != c.then {
			t.Errorf("%s with limit %d: %s then %s, want %s then %s", c.policy, c.limit, created, w.group(), c.created, c.then)
		}
	}
}

func TestEventsOfOneCommitDoNotCancelEachOther(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	for _, event := range []ci.TriggerEvent{ci.OnPullRequest, ci.OnPush} {
		op := w.grouped(ci.RunID(event), 1, ci.ConflictCancelRunning)
		op.Run.Source.SHA, op.Run.Trigger = "same", &ci.Trigger{Event: event}
		w.must(op)
	}
	if got := w.group(); got != "aw" {
		t.Errorf("the group is %s", got)
	}
}

// Whatever is created, canceled, finished and retried, a group never exceeds its limit,
// and no run waits while it has a free place.
func TestGroupsKeepTheirLimit(t *testing.T) {
	t.Parallel()
	for seed := range uint64(20) {
		rnd, w := rand.New(rand.NewPCG(seed, 0)), newWorld(t)
		limit, n := 1+rnd.IntN(3), 0
		for range 60 {
			r := w.s.View().Run(ci.RunID(fmt.Sprintf("r%02d", rnd.IntN(n+1))))
			switch {
			case r == nil || rnd.IntN(4) == 0:
				policies := []ci.OnConflict{ci.ConflictQueue, ci.ConflictQueue, ci.ConflictCancelQueued, ci.ConflictCancelRunning}
				w.must(w.grouped(ci.RunID(fmt.Sprintf("r%02d", n)), limit, policies[rnd.IntN(len(policies))]))
				n++
			case r.State.Terminal():
				w.must(&RetryRun{Run: r.ID, Mode: RetryFailed})
			case r.Held && r.Cancel == nil:
				w.must(&CancelRun{Run: r.ID})
			default:
				w.failRun(r.ID)
			}
			active, waiting := 0, 0
			for _, r := range rowsOf(w.s.View().t.runs) {
				if !r.State.Terminal() && !r.Held {
					active++
				} else if r.Held && r.Cancel == nil {
					waiting++
				}
			}
			if active > limit || waiting > 0 && active < limit {
				t.Fatalf("seed %d: %d active and %d waiting with limit %d", seed, active, waiting, limit)
			}
		}
	}
}
