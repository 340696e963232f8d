package ci

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"
)

// The values of the workflow key workspace. Step.Workspace is empty for WorkspaceFresh.
const (
	WorkspaceFresh       = "fresh"
	WorkspaceContinue    = "continue"
	WorkspaceIncremental = "incremental"
)

// WorkspaceContainerPath is where a container step sees a workspace that is not fresh.
const WorkspaceContainerPath = "/workspace"

// WorkspaceCachePath is the path of the cache that has the files which differ from the checkout. No workflow can give a cache this path.
const WorkspaceCachePath = "."

// WorkspaceCacheScope is the scope of that cache. No workflow can give a cache this scope.
const WorkspaceCacheScope = "workspace"

// MaxWorkspaceClockWait is how long a step waits for its host's clock to pass the times of its files.
const MaxWorkspaceClockWait = time.Minute

// WorkspaceCache returns the cache that holds a workspace.
func WorkspaceCache() CacheSpec {
	return CacheSpec{Path: WorkspaceCachePath, Key: "workspace", Scope: WorkspaceCacheScope, Mode: CacheSnapshot, Required: true}
}

// AllCaches returns the caches of a step, including that of its workspace.
func (s *Step) AllCaches() []CacheSpec {
	if s.Workspace == "" {
		return s.Caches
	}
	return append(slices.Clip(s.Caches), WorkspaceCache())
}

// LeavesWorkspace reports whether a step stores its workspace. A build step only reads it.
func (s *Step) LeavesWorkspace() bool { return s.Workspace != "" && s.Build == nil }

// WorkspaceResult returns what an attempt has left in its workspace, or nil.
func (a *Attempt) WorkspaceResult() *CacheResult {
	for i, c := range a.Caches {
		isLeft := c.Version != "" || c.Lost != ""
		if c.Path == WorkspaceCachePath && isLeft {
			return &a.Caches[i]
		}
	}
	return nil
}

// WorkspacePlan is what a coordinator has decided about an attempt's workspace. It is Inheritance.Workspace, in JSON, and
// a stored format.
type WorkspacePlan struct {
	// Time is that of the sources that have changed, in all steps of the run.
	Time time.Time
	// Foreign has the trust level of each inherited version that was left at another level than the attempt's.
	Foreign map[string]Trust `json:",omitempty"`
	// CheckedWorkflow names the run's caches before a member gave it free text. Its earlier steps may have used those.
	CheckedWorkflow string `json:",omitempty"`

	// An incremental step has either Earlier, or the reason why it builds clean.
	Earlier *EarlierWorkspace `json:",omitempty"`
	Clean   string            `json:",omitempty"`
	// Conditions must equal those of the earlier run, also for the step's incremental dependents.
	// The agent adds those of Platform and Pool, and its images.
	Conditions     map[string]string `json:",omitempty"`
	Platform, Pool string            `json:",omitempty"`
	// Artifacts has the patterns of each artifact of the step and its dependents, without reports. No such file returns.
	Artifacts [][]string `json:",omitempty"`
	// Keep means that later runs may use what the attempt leaves.
	Keep bool `json:",omitempty"`
}

// EarlierWorkspace is the workspace that the same step has left in an earlier run.
type EarlierWorkspace struct {
	Run     RunID
	Name    string // such as ci#12
	Attempt AttemptID
	Trust   Trust `json:",omitempty"`
	Files   InheritedCache
}

// WorkspacePlan decodes Workspace. It returns the zero value for an inheritance without a plan, or for nil.
func (i *Inheritance) WorkspacePlan() (WorkspacePlan, error) {
	var plan WorkspacePlan
	if i == nil || len(i.Workspace) == 0 {
		return plan, nil
	}
	err := json.Unmarshal(i.Workspace, &plan)
	if err != nil {
		return WorkspacePlan{}, fmt.Errorf("cannot decode the plan of the workspace: %w", err)
	}
	return plan, nil
}

// Encode returns the value of Inheritance.Workspace.
func (p WorkspacePlan) Encode() []byte {
	data, _ := json.Marshal(p) // plain data
	return data
}
