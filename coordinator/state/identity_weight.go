package state

import "github.com/slipway-ci/slipway/shared/ci"

// share is what a tenant has of the state. The state lies in the memory of every
// coordinator, so nobody may have all of it.
type share struct {
	waiting int      // steps
	bytes   int      // of its runs, about
	held    ci.Quota // by its attempts, from their assignment to their end
}

// rowBytes is about what a step takes without its texts, and so does an attempt.
const rowBytes = 600

// partBytes is the size of a ci.PreparationPart without its name.
const partBytes = 80

// weight is about how many bytes a run takes, with its workflow: others may use that, but
// need not.
func (t *tables) weight(r *ci.Run) int {
	n := rowBytes + textBytes(r.Params) + textBytes(r.Vars)
	if r.Actions != nil {
		n += len(r.Actions.Payload)
	}
	if w, ok := t.workflows.get(r.WorkflowHash); ok {
		n += w.size
	}
	for _, s := range r.Steps {
		n += stepWeight(s)
	}
	return n
}

func stepWeight(s *ci.StepRun) int {
	n := rowBytes + len(s.Message) + textBytes(s.Outputs) + textBytes(s.Override.Params) + textBytes(s.Override.Env)
	if s.Reuse != nil {
		n += len(s.Reuse.Miss) + len(s.Reuse.NotSaved)
	}
	n += splitWeight(s.Split)
	for _, a := range s.Approvals {
		n += len(a.Note) + textBytes(a.Fields)
	}
	for _, a := range s.Attempts {
		n += rowBytes + len(a.Message) + len(a.Note) + textBytes(a.Outputs)
		for _, part := range a.Preparation {
			n += partBytes + len(part.Name)
		}
		for _, f := range a.Artifacts {
			n += len(f.Path) + len(f.SHA256)
		}
	}
	return n
}

func textBytes(m map[string]string) (n int) {
	for k, v := range m {
		n += len(k) + len(v)
	}
	return n
}

// Weight returns about how many bytes of memory a run takes.
func (v *View) Weight(r *ci.Run) int { return v.t.weight(r) }

// TenantBytes returns about how many bytes of memory the runs of a tenant take.
func (v *View) TenantBytes(id ci.TenantID) int {
	s, _ := v.t.shares.get(id)
	return s.bytes
}
