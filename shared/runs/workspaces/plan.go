package workspaces

import (
	"encoding/json"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// MaxClockWait is how long a step waits for its host's clock to pass the times of its files.
const MaxClockWait = time.Minute

// Plan is what a coordinator has decided about an attempt's workspace. It is ci.Inheritance.Workspace, in JSON, and
// a stored format.
type Plan struct {
	// Time is that of the sources that have changed, in all steps of the run.
	Time time.Time
	// Foreign has the trust level of each inherited version that was left at another level than the attempt's.
	Foreign map[string]ci.Trust `json:",omitempty"`
	// CheckedWorkflow names the run's caches before a member gave it free text. Its earlier steps may have used those.
	CheckedWorkflow string `json:",omitempty"`

	// An incremental step has either Earlier, or the reason why it builds clean.
	Earlier *Earlier `json:",omitempty"`
	Clean   string   `json:",omitempty"`
	// Conditions must equal those of the earlier run, also for the step's incremental dependents.
	// The agent adds those of Platform and Pool, and its images.
	Conditions     map[string]string `json:",omitempty"`
	Platform, Pool string            `json:",omitempty"`
	// Keep means that later runs may use what the attempt leaves.
	Keep bool `json:",omitempty"`
}

// Earlier is the workspace that the same step has left in an earlier run.
type Earlier struct {
	Run     ci.RunID
	Name    string // such as ci#12
	Attempt ci.AttemptID
	Trust   ci.Trust `json:",omitempty"`
	Files   ci.InheritedCache
}

// PlanOf returns the zero value for an inheritance without a plan, or nil.
func PlanOf(left *ci.Inheritance) (plan Plan) {
	if left != nil {
		_ = json.Unmarshal(left.Workspace, &plan) // only Encode writes it
	}
	return plan
}

// Encode returns the value of ci.Inheritance.Workspace.
func (p Plan) Encode() []byte {
	data, _ := json.Marshal(p) // plain data
	return data
}
