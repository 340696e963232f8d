package workspaceplan

import (
	"regexp"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/runs/inherit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// artifactsAfter returns ci.WorkspacePlan.Artifacts for a step. A dependent can upload what the step has built.
// The earlier run, which may be nil, also has the dependents that its steps have uploaded.
func artifactsAfter(step string, runs ...*ci.Run) (patterns [][]string) {
	for _, r := range runs {
		if r == nil || r.Workflow.Step(step) == nil {
			continue
		}
		for _, s := range inherit.Followers(r.Workflow, step) {
			for _, spec := range s.Artifacts {
				if s.Workspace != "" && spec.Report() == "" {
					patterns = append(patterns, widened(spec.Paths))
				}
			}
		}
	}
	slices.SortFunc(patterns, slices.Compare)
	return slices.CompactFunc(patterns, slices.Equal)
}

var template = regexp.MustCompile(`\$\{\{.*\}\}`)

// widened returns patterns that select at least what templates can become. A dependent's values are not known yet.
func widened(templates []string) (patterns []string) {
	for _, text := range templates {
		pattern := template.ReplaceAllLiteralString(text, "**")
		excludesUnknown := pattern != text && strings.HasPrefix(text, "!")
		if !excludesUnknown {
			patterns = append(patterns, pattern)
		}
	}
	return patterns
}
