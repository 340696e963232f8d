package ci

import "time"

// NotifyKind says how a notification is delivered.
type NotifyKind string

// The kinds of notification target.
const (
	NotifyWebhook NotifyKind = "webhook"
	NotifySlack   NotifyKind = "slack"
)

// NotifyEvent is a change of a run that a notification reports.
type NotifyEvent string

// The events of notifications.
const (
	NotifyRunStarted   NotifyEvent = "run.started"
	NotifyRunBlocked   NotifyEvent = "run.blocked"
	NotifyRunFinished  NotifyEvent = "run.finished"
	NotifyStepFailed   NotifyEvent = "step.failed"
	NotifyStepFinished NotifyEvent = "step.finished"
)

// NotifyTarget is one entry of a workflow's notify list.
type NotifyTarget struct {
	Kind NotifyKind
	// Address is the URL of a webhook, or the name of a Slack channel.
	Address string
	// Secret names the signing key of a webhook, or the URL of a Slack incoming webhook.
	Secret string
	Events []NotifyEvent
	If     string `json:",omitempty"` // expression; empty is true
	// ProductionEvents are sent in addition to Events, for environments of the production tier.
	ProductionEvents []NotifyEvent `json:",omitempty"`
}

// NotificationState is the progress of a delivery.
type NotificationState string

// The states of a notification. A skipped one had a false condition.
const (
	NotificationPending   NotificationState = "pending"
	NotificationDelivered NotificationState = "delivered"
	NotificationFailed    NotificationState = "failed"
	NotificationSkipped   NotificationState = "skipped"
)

// Notification is one event of a run for one target, with the result of its delivery.
type Notification struct {
	// ID is the same in every attempt. The IDs of a run sort in the order of its events.
	ID     string
	Tenant TenantID
	Run    RunID
	Target int // index in Workflow.Notify
	Event  NotifyEvent
	At     time.Time
	// Service is set instead of Run in a notification about a hosted service.
	Service *ServiceNotice `json:",omitempty"`
	// Merge is set instead of Run in a notification about a merge queue.
	Merge *MergeNotice `json:",omitempty"`

	// These fields record the run at the time of the event, since a retry changes it.
	Trust     Trust `json:",omitempty"`
	RunState  RunState
	Round     int
	Fixed     bool      `json:",omitempty"`
	Step      string    `json:",omitempty"`
	StepState StepState `json:",omitempty"`
	Reason    Reason    `json:",omitempty"` // of the step if there is one, else of the run
	Message   string    `json:",omitempty"`

	State NotificationState
	// Matched is set once the condition was true. It is not evaluated again.
	Matched  bool        `json:",omitempty"`
	Attempts int         `json:",omitempty"`
	Status   int         `json:",omitempty"` // HTTP status of the latest attempt
	Error    string      `json:",omitempty"` // of the latest attempt
	TriedAt  time.Time   `json:",omitzero"`
	Queued   ClusterTime // when it last became pending
	Due      ClusterTime // of the next attempt; when it finished if it is not pending
}
