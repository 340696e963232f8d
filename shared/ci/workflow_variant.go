package ci

// Variant describes one of the steps that a matrix or shards expanded into. The steps
// of a group are adjacent in Workflow.Steps. Agents never receive it.
type Variant struct {
	Group  string            // the id in the file; no step has it
	Matrix map[string]string `json:",omitempty"`
	Shard  int               `json:",omitempty"` // from 0
	Shards int               `json:",omitempty"` // 0 if the step is not sharded
	// MaxParallel limits how many steps of the group are queued or running; 0 is no limit.
	MaxParallel int `json:",omitempty"`
	// FailFast cancels the group's other steps, running ones included, when one fails.
	FailFast bool `json:",omitempty"`
}

// WaitMaxParallel is the wait code of a step whose matrix has reached max_parallel.
const WaitMaxParallel WaitCode = "max_parallel"

// Group returns the id of the matrix or sharded step that s came from, or "".
func (s *Step) Group() string {
	if s.Variant == nil {
		return ""
	}
	return s.Variant.Group
}

// StepIDs replaces each group id in ids with the ids of the group's steps. It keeps all
// other ids, known or not, and drops repetitions.
func (w *Workflow) StepIDs(ids ...string) (steps []string) {
	members := map[string][]string{}
	for i := range w.Steps {
		if group := w.Steps[i].Group(); group != "" {
			members[group] = append(members[group], w.Steps[i].ID)
		}
	}
	seen := map[string]bool{}
	for _, id := range ids {
		if seen[id] {
			continue
		}
		if members[id] == nil {
			steps = append(steps, id)
		}
		seen[id] = true
		for _, member := range members[id] {
			if !seen[member] {
				steps, seen[member] = append(steps, member), true
			}
		}
	}
	return steps
}

// MatrixEnv returns the variable that holds a matrix value: MATRIX_NODE_VERSION for
// node-version.
func MatrixEnv(name string) string { return "MATRIX_" + envName(name) }

// WithEnv returns the variable that holds a parameter of a step template.
func WithEnv(name string) string { return "WITH_" + envName(name) }
