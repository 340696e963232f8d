package wire

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// optionalJSON encodes plain data, and returns nothing for nil.
func optionalJSON(value any) []byte {
	data, _ := json.Marshal(value) // plain data
	if string(data) == "null" {
		return nil
	}
	return data
}

func fromOptionalJSON(data []byte, value any) error {
	if len(data) == 0 {
		return nil
	}
	return json.Unmarshal(data, value)
}

const untrackedCaches = "its agent or a coordinator is older than 0.7.0, so the step used the host's copy, which other runs can change"

func attemptCaches(def *ci.Step, a *ci.Attempt) (all []*pb.AttemptCache) {
	if def != nil && a.LacksCacheResults(def) {
		for _, c := range def.Caches {
			all = append(all, &pb.AttemptCache{Path: c.Path, Warning: untrackedCaches})
		}
	}
	for _, c := range a.Caches {
		if c.Path != ci.WorkspaceCachePath {
			all = append(all, &pb.AttemptCache{Path: c.Path, Key: c.Key, Origin: c.Origin, Warning: c.Warning})
		}
	}
	return all
}

func attemptWorkspace(r *ci.Run, def *ci.Step, a *ci.Attempt) *pb.AttemptWorkspace {
	for _, c := range a.Caches {
		if def == nil || c.Path != ci.WorkspaceCachePath || c.Origin == "" {
			continue
		}
		m := &pb.AttemptWorkspace{Mode: def.Workspace, Origin: c.Origin, Warning: c.Warning}
		// Only the agent knows whether the earlier run's files were usable, and it reports that as text.
		if strings.Contains(c.Origin, "incremental from run ") {
			m.EarlierRun = string(r.EarlierRun)
		}
		return m
	}
	return nil
}

// offersCleanRetry reports whether an earlier run's files may have made a step fail.
func offersCleanRetry(r *ci.Run, s *ci.StepRun) bool {
	if r.EarlierRun == "" || !s.State.Failing() || len(s.Attempts) == 0 {
		return false
	}
	return slices.ContainsFunc(r.Workflow.Steps, func(def ci.Step) bool { return def.Workspace == ci.WorkspaceIncremental })
}

const maxCacheWarnings = 5

// cacheWarnings returns the different warnings about the caches of the steps' latest attempts.
func cacheWarnings(run *pb.Run) (warnings []*pb.Problem) {
	seen := map[string]bool{}
	for _, s := range run.GetSteps() {
		attempts := s.GetAttempts()
		if len(attempts) == 0 {
			continue
		}
		last := attempts[len(attempts)-1]
		for _, c := range last.GetCaches() {
			if c.GetWarning() == "" || seen[c.GetWarning()] || len(warnings) == maxCacheWarnings {
				continue
			}
			seen[c.GetWarning()] = true
			message := fmt.Sprintf("cache %s of step %s on %s: %s", c.GetPath(), s.GetId(), last.GetAgent(), c.GetWarning())
			warnings = append(warnings, &pb.Problem{File: run.GetWorkflow(), Severity: "warning", Code: "cache_version", Message: message})
		}
	}
	return warnings
}
