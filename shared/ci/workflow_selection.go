package ci

import "slices"

// WorkflowEnvironment is what differs when a workflow runs for one environment.
type WorkflowEnvironment struct {
	Name   string
	Params map[string]string `json:",omitempty"` // canonical text; replaces the defaults
	Skip   []string          `json:",omitempty"` // ids of steps and groups
}

// Environment returns the workflow's settings for an environment, or nil.
func (w *Workflow) Environment(name string) *WorkflowEnvironment {
	for i := range w.Environments {
		if w.Environments[i].Name == name {
			return &w.Environments[i]
		}
	}
	return nil
}

// Skips reports whether the environment leaves a step out. It accepts nil.
func (e *WorkflowEnvironment) Skips(s *Step) bool {
	return e != nil && slices.ContainsFunc(e.Skip, func(id string) bool { return id == s.ID || id == s.Group() })
}

// FileSkip returns why the workflow file leaves a step out of this run, or "". No caller
// can override it.
func (r *Run) FileSkip(s *Step) string {
	if s.Skip == "" && r.Workflow.Environment(r.Environment).Skips(s) {
		return "skipped in the environment " + r.Environment
	}
	return s.Skip
}
