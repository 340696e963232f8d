package ci

// The events of notifications about a merge queue.
const (
	NotifyMergeCompleted NotifyEvent = "merge.completed"
	NotifyMergeFailed    NotifyEvent = "merge.failed"
	NotifyMergeMismatch  NotifyEvent = "merge.mismatch"
	NotifyMergePaused    NotifyEvent = "merge.paused"
	NotifyMergeResumed   NotifyEvent = "merge.resumed"
)

// MergeEvents lists the events that a review policy can name.
func MergeEvents() []NotifyEvent {
	return []NotifyEvent{NotifyMergeCompleted, NotifyMergeFailed, NotifyMergeMismatch, NotifyMergePaused, NotifyMergeResumed}
}

// MergeNotice is the part of a Notification that is about a merge queue instead of a run.
type MergeNotice struct {
	Link       RepoID
	Repo, Base string
	// Number is 0 in an event of the whole queue, and the fields that describe the pull request are empty.
	Number                           int
	Title, Author, Head, MergeCommit string
	// To is a copy, because the policy that has it can change before the delivery.
	To NotifyTarget
}
