package engine

import (
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

// supply is what a finished step has left for the steps that name it under inputs.
type supply int

const (
	supplied supply = iota
	// nothingDue means that the step keeps files only after a failure, and has none. No step can rely on such files.
	nothingDue
	// unfinished means that the step lacks its files because it has not passed.
	unfinished
	unmatched
)

// supplyOf judges an input. A receiver that expects a failure accepts what a failed step keeps.
// Only the manifest says whether each single pattern has matched, so the receiver's agent checks that.
func supplyOf(def *ci.Step, s *ci.StepRun, expectsFailure bool) supply {
	keeps := func(when string) bool {
		return slices.ContainsFunc(def.Artifacts, func(a ci.ArtifactSpec) bool { return a.Report() == "" && a.When == when })
	}
	hasFiles := s.Last() != nil && len(s.Last().Artifacts) > 0
	onlyForFailure := !keeps("passed") && !keeps("always")
	if s.State == ci.StepPassed {
		switch {
		case onlyForFailure:
			return nothingDue
		case hasFiles:
			return supplied
		default:
			return unmatched
		}
	}
	accepted := !keeps("passed") || (expectsFailure && (keeps("always") || keeps("failed")))
	switch {
	case accepted && hasFiles:
		return supplied
	case onlyForFailure:
		return nothingDue
	default:
		return unfinished
	}
}

// endWithoutInputs ends a ready step that lacks the artifacts of an input, and reports whether it did.
func (p *pass) endWithoutInputs(i int) bool {
	def := p.def(i)
	empty := 0
	for _, input := range def.Inputs {
		if input.IsLocated() {
			continue
		}
		j := p.find(input.Step)
		producer := p.run.Steps[j]
		expectsFailure := def.Finally || slices.Contains(def.AllowFailure, input.Step)
		switch supplyOf(p.def(j), producer, expectsFailure) {
		case supplied:
		case nothingDue:
			empty++
		case unfinished:
			message := "its input " + input.Step + " did not pass, and lacks its artifacts"
			if producer.State == ci.StepSoftFailed { // which does not fail the run
				return p.end(i, ci.StepSkipped, ci.ReasonSkippedWith, message, "")
			}
			return p.end(i, ci.StepNotRun, ci.ReasonDependencyFailed, message, "")
		case unmatched:
			result := ci.StepFailed
			if def.SoftFail.Any {
				result = ci.StepSoftFailed
			}
			return p.end(i, result, ci.ReasonInputMissing, "the artifacts of its input "+input.Step+" matched no file", "")
		}
	}
	if empty > 0 && empty == len(def.Inputs) {
		return p.end(i, ci.StepSkipped, ci.ReasonSkippedWith, "its inputs keep artifacts only after a failure, and have none", "")
	}
	return false
}
