package state

import "github.com/slipway-ci/slipway/shared/ci"

// share is a tenant's usage. It is tracked because every coordinator holds the state in memory, which no tenant may
// exhaust.
type share struct {
	waiting int      // steps
	bytes   int      // estimated memory of its runs
	held    ci.Quota // by its attempts, from their assignment to their end
}

// rowBytes is the estimated size of a step or attempt, excluding its strings.
const rowBytes = 600

// cacheBytes is the size of a ci.CacheResult with its digests.
const cacheBytes = 216

// partBytes is the size of a ci.PreparationPart without its name.
const partBytes = 80

// weight estimates a run's memory in bytes. It includes the workflow, which other runs may or may not share.
func (t *tables) weight(r *ci.Run) int {
	n := rowBytes + textBytes(r.Params) + textBytes(r.Vars) + textBytes(r.Labels)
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
	for _, c := range s.CacheStarts {
		n += cacheBytes + len(c.Step) + len(c.Host)
	}
	for _, a := range s.Approvals {
		n += len(a.Note) + textBytes(a.Fields)
	}
	for _, a := range s.Attempts {
		n += rowBytes + len(a.Message) + len(a.Note) + textBytes(a.Outputs)
		for _, part := range a.Preparation {
			n += partBytes + len(part.Name)
		}
		for _, c := range a.Caches {
			n += cacheBytes + len(c.Path) + len(c.Key) + len(c.Origin) + len(c.Warning) + len(c.Lost) + len(c.Missing)
		}
		for _, image := range a.Images {
			n += partBytes + len(image.Name) + len(image.ID) + len(image.Pulled) + len(image.Pushed)
		}
		for _, id := range a.UnsavedCaches {
			n += len(id)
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

// Weight estimates the memory of a run, in bytes.
func (v *View) Weight(r *ci.Run) int { return v.t.weight(r) }

// TenantBytes estimates the memory of a tenant's runs, in bytes.
func (v *View) TenantBytes(id ci.TenantID) int {
	s, _ := v.t.shares.get(id)
	return s.bytes
}

// RunBytes estimates the memory of all tenants' runs, in bytes.
func (v *View) RunBytes() int { return v.t.runBytes }
