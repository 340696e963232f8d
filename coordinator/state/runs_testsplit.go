package state

import "github.com/slipway-ci/slipway/shared/ci"

func init() { addOp[SplitTests](5) }

// SplitTests stores the plan for the shards of a step, unless they have one. The first plan stays
// for all generations, so the proposer must read the result with SplitOf.
type SplitTests struct {
	Run     ci.RunID
	Step    string
	Attempt ci.AttemptID
	Split   ci.TestSplit
	// Take records that the attempt receives its share, if the plan that stays has the digest of Split.
	Take bool `json:",omitempty"`
}

// Name returns "step.split".
func (*SplitTests) Name() string { return "step.split" }

func (o *SplitTests) apply(x *tx) error {
	r, i, j, err := x.attempt(o.Run, o.Step, o.Attempt)
	if err != nil {
		return err
	}
	if len(shardsOf(r, i)) == 0 {
		return ci.Errorf(ci.Invalid, "step %s has no shards", o.Step)
	}
	existing, _ := SplitOf(r, o.Step)
	takes := o.Take && (existing == nil || existing.Digest == o.Split.Digest)
	if existing != nil && !takes {
		return nil
	}
	at := r.Steps[i].Attempts[j]
	if !held(at) {
		return ci.Errorf(ci.Conflict, "attempt %d of step %s is no longer running", at.Number, o.Step)
	}
	e := x.edit(r)
	if existing == nil {
		e.step(i).Split = new(o.Split)
	}
	if takes {
		e.attempt(i, j).TookShare = true
	}
	e.save()
	return nil
}

// SplitOf returns the plan of a step's shards and the shard whose list it was made for, or nil.
// Each combination of a matrix has its own plan.
func SplitOf(r *ci.Run, step string) (split *ci.TestSplit, by string) {
	i := stepIndex(r, step)
	if i < 0 {
		return nil, ""
	}
	for _, s := range shardsOf(r, i) {
		if s.Split != nil {
			return s.Split, s.ID
		}
	}
	return nil, ""
}

// shardsOf returns the shards that the i-th step is one of. They are adjacent.
func shardsOf(r *ci.Run, i int) []*ci.StepRun {
	v := r.Workflow.Steps[i].Variant
	if v == nil {
		return nil
	}
	if r.Debug != nil { // it has only one of them
		return r.Steps
	}
	first := i - v.Shard
	return r.Steps[first : first+v.Shards]
}

func splitWeight(s *ci.TestSplit) int {
	if s == nil {
		return 0
	}
	return rowBytes + len(s.Shards) + 8*len(s.Millis) + len(s.Note)
}
