package evidence

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Filtered returns the steps of a workflow that have if_changed, with the hashes of their definitions.
func Filtered(w *ci.Workflow) map[string]ci.FilteredStep {
	hasFilter := func(s ci.Step) bool { return len(s.IfChanged) > 0 }
	if !slices.ContainsFunc(w.Steps, hasFilter) {
		return nil
	}
	// A step with inputs, or whose condition reads another step, as skip_with does, may be skipped together with it.
	var followers []string
	for _, s := range w.Steps {
		if len(s.Inputs) > 0 || strings.Contains(s.If, "steps") {
			followers = append(followers, hash(withoutPosition(s)))
		}
	}
	shared := hash([]any{w.Env, w.Params, w.Environments, followers})
	steps := map[string]ci.FilteredStep{}
	for _, s := range w.Steps {
		if hasFilter(s) {
			steps[s.ID] = ci.FilteredStep{Definition: hash([]any{shared, withoutPosition(s)})}
		}
	}
	return steps
}

// withoutPosition clears what changes when other steps are added to the file.
func withoutPosition(s ci.Step) ci.Step {
	s.Line = 0
	s.Needs = nil
	return s
}

func hash(value any) string {
	text, _ := json.Marshal(value) // plain data cannot fail
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:12])
}
