// Package stepinputs finds the artifacts that a step receives from earlier steps.
package stepinputs

import (
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// Locate returns inputs with the location and digest of each step's artifacts. Only a
// step's latest attempt counts: the files of an earlier one belong to a result that was replaced.
func Locate(root string, r *ci.Run, inputs []ci.Input) (located []ci.Input) {
	if len(inputs) == 0 {
		return nil
	}
	steps := make(map[string]*ci.StepRun, len(r.Steps))
	for _, s := range r.Steps {
		steps[s.ID] = s
	}
	for _, in := range inputs {
		if s := steps[in.Step]; s != nil && s.State != ci.StepSkipped && len(s.Attempts) > 0 {
			if at := s.Attempts[len(s.Attempts)-1]; len(at.Artifacts) > 0 {
				in.LogPath = logpath.Of(root, r, s.ID, at).String()
				in.Digest = logpath.ArtifactDigest(at.Artifacts)
			}
		}
		located = append(located, in)
	}
	return located
}

// Provides reports whether another step of the workflow has a step's artifacts as inputs.
func Provides(w *ci.Workflow, step *ci.Step) bool {
	if len(step.Artifacts) == 0 {
		return false
	}
	for i := range w.Steps {
		if slices.ContainsFunc(w.Steps[i].Inputs, func(in ci.Input) bool { return in.Step == step.ID }) {
			return true
		}
	}
	return false
}
