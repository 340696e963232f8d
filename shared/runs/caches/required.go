package caches

import (
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

// CapRequired means that an agent honors ci.CacheSpec.Required. An older one cannot decode that field.
const CapRequired ci.Capability = "required_caches"

// RequiredLevel is the level from which the state can store ci.CacheSpec.Required.
const RequiredLevel = 9

// EmptyVersion is the ID of the version without files, which every host has.
const EmptyVersion = "empty"

// BestEffort returns a workflow in which no cache is required, as before 0.8.0.
func BestEffort(w *ci.Workflow) *ci.Workflow {
	out := new(*w)
	out.Steps = slices.Clone(w.Steps)
	for i := range out.Steps {
		specs := slices.Clone(out.Steps[i].Caches)
		for j := range specs {
			specs[j].Required = false
		}
		out.Steps[i].Caches = specs
	}
	return out
}
