package debugrun

import (
	"fmt"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// maxNamed bounds the credentials that a concern names.
	maxNamed = 5
	// leftOut starts the stored manual input of a run whose command needed a request and had none.
	leftOut = "started this debug run without the step's command, because "
)

// Decision says whether a debug run executes the step's command before its first shell.
type Decision struct {
	Runs bool
	// Ask means that the user must choose, and that no run may be created until then.
	Ask bool
	// Concerns are the reasons why the command runs only on request.
	Concerns []string
}

// decide is the only place that lets a debug run execute the command. credentials are those that the run lacks.
func decide(req Request, credentials []string) Decision {
	if req.NoRun {
		return Decision{}
	}
	var concerns []string
	if len(credentials) > 0 {
		named := strings.Join(credentials[:min(len(credentials), maxNamed)], ", ")
		if len(credentials) > maxNamed {
			named += fmt.Sprintf(" and %d more", len(credentials)-maxNamed)
		}
		concerns = append(concerns, "the debug run lacks "+named)
	}
	for _, guard := range guards(req.Original, req.Step) {
		concerns = append(concerns, "the step "+guard)
	}
	concerns = append(concerns, upstreamConcerns(req.Original, req.Upstream)...)
	if req.Ask && req.Original.Step(req.Step).State == ci.StepPassed {
		concerns = append(concerns, "the step has already passed")
	}
	runs := req.Run || len(concerns) == 0
	return Decision{Runs: runs, Ask: req.Ask && !runs, Concerns: concerns}
}

// guards describes what controls when a step runs, and does not apply to its debug run.
func guards(r *ci.Run, step string) (found []string) {
	def := r.Workflow.Step(step)
	job := actions.OrderOf(r.Workflow, def)
	if r.Group != "" || job.Grouped {
		found = append(found, "has a concurrency group")
	}
	gate := gateAmong(r, def.Needs)
	if gate != "" {
		found = append(found, "follows "+gate)
	}
	if def.Finally {
		found = append(found, "is in finally")
	}
	if job.Finally {
		found = append(found, "runs even after a failure or a cancellation")
	}
	return found
}

// gateAmong names a block, or a job with an environment, among some steps and all that they need. It returns "" for none.
func gateAmong(r *ci.Run, steps []string) string {
	unseen := map[string]int{}
	for i, s := range r.Steps {
		unseen[s.ID] = i
	}
	for todo := slices.Clone(steps); len(todo) > 0; todo = todo[1:] {
		i, ok := unseen[todo[0]]
		if !ok {
			continue
		}
		def := &r.Workflow.Steps[i]
		switch {
		case def.Block != nil:
			return "the block " + def.ID
		case r.Steps[i].Environment != "":
			return "the gates of environment " + r.Steps[i].Environment
		}
		delete(unseen, def.ID)
		todo = append(todo, def.Needs...)
	}
	return ""
}

// upstreamConcerns returns the guards of the nearest run that led to r and has any.
func upstreamConcerns(r *ci.Run, upstream []*ci.Run) (concerns []string) {
	for _, parent := range upstream {
		name := ci.RunName(parent.Workflow.Name, parent.Number)
		step := r.Trigger.Step
		if parent.Step(step) != nil {
			for _, guard := range guards(parent, step) {
				concerns = append(concerns, fmt.Sprintf("the trigger step %s of %s %s", step, name, guard))
			}
		} else { // the parent's end started r
			gate := gateAmong(parent, stepIDs(parent))
			if gate != "" {
				concerns = append(concerns, "the run follows "+gate+" of "+name)
			}
		}
		if len(concerns) > 0 {
			return concerns
		}
		r = parent
	}
	if UpstreamOf(r) != "" {
		return []string{"an upstream run, which may have a block, cannot be read"}
	}
	return nil
}

func stepIDs(r *ci.Run) (ids []string) {
	for _, s := range r.Steps {
		ids = append(ids, s.ID)
	}
	return ids
}

// UpstreamOf returns the run that started r, or "".
func UpstreamOf(r *ci.Run) ci.RunID {
	if r.Trigger == nil {
		return ""
	}
	return r.Trigger.Upstream
}

// input returns the run's record of the decision, which its page and its first audit entry show.
func (d Decision) input(by ci.Actor) ci.ManualInput {
	input := ci.ManualInput{Kind: ci.InputShell, By: by, FreeText: true}
	concerns := strings.Join(d.Concerns, ", and ")
	switch {
	case d.Runs && concerns != "":
		input.What = "started this debug run with the step's command, although " + concerns
	case d.Runs:
		input.What = "started this debug run with the step's command"
	case concerns != "":
		input.What = leftOut + concerns
	default:
		input.What = "started this debug run without the step's command"
	}
	return input
}

// CommandWarnings says why a debug run leaves out the command, unless its user asked for that. It returns nil for other runs.
func CommandWarnings(r *ci.Run) []string {
	if r.Debug == nil || len(r.Manual) == 0 {
		return nil
	}
	concerns, ok := strings.CutPrefix(r.Manual[0].What, leftOut)
	if !ok {
		return nil
	}
	return []string{"the shell opens without running the step's command, because " + concerns + "; add --run to run it"}
}
