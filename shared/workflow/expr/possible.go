package expr

import (
	"fmt"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Predict reports whether a step's condition can be true and whether it can be false in a run that has not started.
// Where that depends on other steps, or if the condition fails, both are possible.
func Predict(run *ci.Run, s *ci.Step) (canBeTrue, canBeFalse bool) {
	if s.If == "" {
		return true, false
	}
	scope := ForRun(run, s.ID)
	refs, _ := scope.env.Check(Condition, s.If) // Eval reports the problems
	if !slices.ContainsFunc(refs, knownLater) {
		result, err := Eval(s.If, scope)
		return result || err != nil, !result || err != nil
	}
	outlines := scope.env.Outlines(Condition, s.If)
	if len(outlines) == 0 {
		return true, true
	}
	return outlines[0].Outcomes(func(ref Ref) Domain {
		if knownLater(ref) {
			return Domain{}
		}
		value, err := scope.value(ref)
		if err != nil {
			return Domain{}
		}
		return Domain{Values: []string{fmt.Sprint(value)}}
	})
}

func knownLater(ref Ref) bool {
	return ref.Root == "steps" || ref.Root == "run" && slices.Contains([]string{"state", "id", "short_id"}, ref.Name)
}
