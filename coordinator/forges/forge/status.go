package forge

// State is the progress or the result that a status shows.
type State string

// The states of a status. A plain commit status has fewer: it shows StateRunning
// as pending, StateSkipped as success and StateCanceled as error.
const (
	StatePending  State = "pending"
	StateRunning  State = "running"
	StateSuccess  State = "success"
	StateFailure  State = "failure"
	StateCanceled State = "canceled"
	StateSkipped  State = "skipped"
)

// Status is one named result on a commit. A GitHub App writes it as a check run.
// Otherwise it is a commit status, which has no ExternalID, Summary or Annotations.
type Status struct {
	// Name identifies the status on its commit, such as "slipway/build". Branch
	// protection rules refer to it.
	Name  string
	State State
	// Description is one line of plain text.
	Description string
	// URL is the target of the "Details" link. It is optional.
	URL string
	// ExternalID comes back in a Rerun. Use the ID of the run.
	ExternalID string
	// Summary is Markdown.
	Summary string
	// Annotations mark errors in files. Only the first 50 are shown.
	Annotations []Annotation
}

// Annotation marks an error in a file of the commit.
type Annotation struct {
	Path string
	// Line and Column start at 1. Zero means unknown.
	Line    int
	Column  int
	Message string
	// Warning lowers the level from failure.
	Warning bool
}
