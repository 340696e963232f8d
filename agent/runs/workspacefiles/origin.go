package workspacefiles

import (
	"fmt"
	"strings"
)

// maxNamed is the number of ancestors that Origin names.
const maxNamed = 4

// origin returns Workspace.Origin.
func (s *Start) origin() string {
	parts := s.describeEarlier()
	var steps []string
	for _, c := range s.ancestors[:min(len(s.ancestors), maxNamed)] {
		steps = append(steps, fmt.Sprintf("step %s on %s", c.Step, c.Host))
	}
	if len(s.ancestors) > maxNamed {
		steps = append(steps, fmt.Sprintf("and %d more", len(s.ancestors)-maxNamed))
	}
	if len(steps) > 0 {
		parts = append(parts, "continues "+strings.Join(steps, ", "))
	}
	if len(parts) == 0 {
		parts = append(parts, "starts with the checkout")
	}
	switch {
	case s.dated != "":
		parts = append(parts, fmt.Sprintf("all sources count as new, because the cache at %s has files of another run", s.dated))
	case s.state.EarlierCache != "":
		parts = append(parts, fmt.Sprintf("the cache at %s has files of another run", s.state.EarlierCache))
	}
	return strings.Join(parts, "; ")
}

// describeEarlier says "clean" only if nothing that the step starts with has come from an earlier run.
func (s *Start) describeEarlier() (parts []string) {
	if s.earlier != nil {
		parts = append(parts, fmt.Sprintf("incremental from run %s; %d of %d sources changed", s.state.EarlierRun, s.changed, countFiles(s.state.Sources)))
		if len(s.earlier.Ignored) == 0 {
			parts = append(parts, "no file has returned, because git ignores none that the step left")
		}
		return parts
	}
	if s.state.EarlierRun != "" {
		parts = append(parts, "has files of run "+s.state.EarlierRun+" through earlier steps")
	}
	switch {
	case s.plan.Clean == "":
	case s.state.EarlierRun == "" && s.state.EarlierCache == "":
		parts = append(parts, "clean build, because "+s.plan.Clean)
	default:
		parts = append(parts, "the step's own earlier files do not return, because "+s.plan.Clean)
	}
	return parts
}
