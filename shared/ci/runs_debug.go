package ci

import "time"

// DebugRun marks a run that repeats one step of another run for `slipway step shell`.
// Such a run has no Trigger and never passes.
type DebugRun struct {
	// Run is the original, whose step has the same ID.
	Run     RunID
	RunName string `json:",omitempty"` // such as ci#12
	// Lacks names what the original had and this run does not get, such as "secret DEPLOY_KEY".
	Lacks []string `json:",omitempty"`
	// Link has the repository and file of the original's Trigger. Read it with ForReading.
	Link *Trigger `json:",omitempty"`

	// These are from the original attempt.
	ImageDigest string            `json:",omitempty"`
	Placement   *ActionsPlacement `json:",omitempty"`
	Split       *TestSplit        `json:",omitempty"`
	// Uploaders are the original's attempts whose artifacts a GitHub Actions job can download.
	Uploaders []DebugUploader `json:",omitempty"`
	// Inheritance is what the original attempt started with.
	Inheritance *Inheritance `json:",omitempty"`
	// Platform is Attempt.Platform of the original attempt.
	Platform string `json:",omitempty"`
}

// DebugUploader locates an attempt of the original of a debug run.
type DebugUploader struct {
	Step   string
	Number int
	Fence  uint64
}

// DebugStep marks the step of a debug run. The step is already rendered, so ${{ in its values is text.
type DebugStep struct {
	// NoRun leaves out the step's command, which otherwise precedes the first shell.
	NoRun bool `json:",omitempty"`
	// Timeout limits that command; 0 is none.
	Timeout time.Duration `json:",omitempty"`
	// Completion judges that command, and is empty for CompletionAuto. No report ends the debug run itself.
	Completion Completion `json:",omitempty" agent:"-"`
}

// ForReading returns the run whose link decides which secrets and caches r can read: r itself,
// or for a debug run a copy with the link of its original.
func (r *Run) ForReading() *Run {
	if r.Debug == nil {
		return r
	}
	linked := *r
	linked.Trigger = r.Debug.Link
	return &linked
}
