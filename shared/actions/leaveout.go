package actions

import (
	"path"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

// leaveOut replaces the decision of a job's condition if the link names the job. A job that would not
// have run on GitHub either keeps its decision, so that it does not close the run's gates.
func (e *Evaluator) leaveOut(l level, d Decision) Decision {
	if d.Reason == ci.ReasonIfFalse || d.Reason == ci.ReasonDependencyFailed {
		return d
	}
	skipped := e.leftOutOfTry(l, d)
	if skipped.State != "" {
		return skipped
	}
	for _, name := range e.run.Actions.LeaveOut {
		if namesJob(name, l.file.Path, l.job.ID) {
			return Decision{State: ci.StepSkipped, Reason: ci.ReasonExcluded, Message: "the link leaves out " + name}
		}
	}
	return d
}

// namesJob reports whether an entry of a link's list selects a job. A job's id has no dot, so it is never a file's name.
func namesJob(name, file, job string) bool {
	file = path.Base(file)
	return name == file || strings.EqualFold(strings.TrimPrefix(name, file+":"), job)
}

// UnmatchedNames returns the entries of a link's list that select no job of a workflow file.
func UnmatchedNames(names []string, file string, src []byte) []string {
	names = slices.Clone(names)
	// The compiler reports the problems.
	_ = spec.ReadDocument(src, "", func(d *spec.Document, root *yaml.Node) {
		for _, pair := range d.Pairs(root, "") {
			if pair.Key.Value != "jobs" {
				continue
			}
			for _, job := range d.Pairs(pair.Value, "") {
				names = slices.DeleteFunc(names, func(name string) bool { return namesJob(name, file, job.Key.Value) })
			}
		}
	})
	return names
}
