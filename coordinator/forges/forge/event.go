package forge

// EventKind says what an event is about.
type EventKind string

// The kinds of event.
const (
	// EventPush reports that a branch was created, moved or deleted.
	EventPush EventKind = "push"
	// EventTag reports the same of a tag.
	EventTag EventKind = "tag"
	// EventPullRequest reports a change to a pull request; see Event.Action.
	EventPullRequest EventKind = "pull_request"
	// EventComment reports a new comment on a pull request. Edits, deletions and
	// comments on issues are EventOther.
	EventComment EventKind = "comment"
	// EventRerun reports that a user pressed a re-run button on GitHub.
	EventRerun EventKind = "rerun"
	// EventRelease reports a change to the release of the tag Event.Ref; see Event.Action.
	EventRelease EventKind = "release"
	// EventJob reports a change to a job that the forge runs itself; see Event.Job.
	EventJob EventKind = "job"
	// EventOther is any other authentic delivery, such as a ping.
	EventOther EventKind = "other"
)

// The actions of an EventPullRequest that are spelled the same for all forges.
// Other actions keep the forge's spelling.
const (
	ActionOpened      = "opened"
	ActionSynchronize = "synchronize" // the head moved
	ActionReopened    = "reopened"
	ActionClosed      = "closed"
	ActionEdited      = "edited" // the title, the text or the base branch changed
)

// Event is a verified webhook delivery. It is only a hint that something changed:
// deliveries can be late, repeated, reordered or lost, and the signature covers
// neither Delivery nor Name. Read the current state from the forge before acting.
type Event struct {
	// Delivery is the forge's ID of the delivery. GitHub keeps it for a
	// redelivery, Gitea does not.
	Delivery string
	Kind     EventKind
	// Name is the forge's own name for the event, for display.
	Name   string
	Action string
	// Repo is "owner/name". It can be empty for EventOther.
	Repo string
	// RepoID is Repository.ID, or zero if the event lacks it.
	RepoID int64
	Sender User

	// Ref is the full ref name of an EventPush or EventTag. Before is empty if the
	// ref is new. After is the new head commit, and empty if the ref was deleted.
	Ref    string
	Before string
	After  string

	// PullRequest is set for EventPullRequest.
	PullRequest *PullRequest
	// Comment is set for EventComment.
	Comment *Comment
	// Rerun is set for EventRerun.
	Rerun *Rerun
	// Job is set for EventJob.
	Job *Job
}

// Rerun is a request to repeat checks.
type Rerun struct {
	Commit string
	// Name and ExternalID are those of the Status. Both are empty if the user
	// asked to repeat all checks of the commit.
	Name       string
	ExternalID string
}
