package ci

// The events of a hosted service. Each is also an EventKind of the same name.
const (
	NotifyReleaseCreated NotifyEvent = "release.created"

	NotifyPromotionNeedsApproval NotifyEvent = "promotion.needs_approval"
	NotifyPromotionWaiting       NotifyEvent = "promotion.waiting"
	NotifyPromotionSucceeded     NotifyEvent = "promotion.succeeded"
	NotifyPromotionFailed        NotifyEvent = "promotion.failed"
	NotifyPromotionStopped       NotifyEvent = "promotion.stopped"

	NotifyDeploymentStarted   NotifyEvent = "deployment.started"
	NotifyDeploymentSucceeded NotifyEvent = "deployment.succeeded"
	NotifyDeploymentFailed    NotifyEvent = "deployment.failed"
	NotifyDeploymentCanceled  NotifyEvent = "deployment.canceled"
	NotifyRollbackStarted     NotifyEvent = "rollback.started"
	NotifyRollbackSucceeded   NotifyEvent = "rollback.succeeded"

	NotifyHoldStarted NotifyEvent = "hold.started"
	NotifyHoldLifted  NotifyEvent = "hold.lifted"

	NotifyServiceDown      NotifyEvent = "service.down"
	NotifyServiceDegraded  NotifyEvent = "service.degraded"
	NotifyServiceRecovered NotifyEvent = "service.recovered"

	NotifyServiceFailing NotifyEvent = "service.failing"
	NotifyServiceWorking NotifyEvent = "service.working"

	NotifyDatabaseDown      NotifyEvent = "database.down"
	NotifyDatabaseRecovered NotifyEvent = "database.recovered"

	NotifyDependencyMissing  NotifyEvent = "dependency.missing"
	NotifyDependencyRestored NotifyEvent = "dependency.restored"

	NotifyServiceScaled      NotifyEvent = "service.scaled"
	NotifyServiceAutoscaled  NotifyEvent = "service.autoscaled"
	NotifyServiceRemoved     NotifyEvent = "service.removed"
	NotifyServiceRetired     NotifyEvent = "service.retired"
	NotifyServiceReinstated  NotifyEvent = "service.reinstated"
	NotifyEnvironmentRemoved NotifyEvent = "environment.removed"
	NotifyEgressChanged      NotifyEvent = "egress.changed"
	NotifyHostsChanged       NotifyEvent = "hosts.changed"
	NotifyDatabaseDeployed   NotifyEvent = "database.deployed"
	NotifyDatabaseRemoved    NotifyEvent = "database.removed"
	NotifyVolumeReplaced     NotifyEvent = "volume.replaced"
	NotifyVolumeRemoved      NotifyEvent = "volume.removed"
	NotifyJobStarted         NotifyEvent = "job.started"
	NotifyJobCanceled        NotifyEvent = "job.canceled"

	NotifyJobFailed         NotifyEvent = "job.failed"
	NotifyBackupFailed      NotifyEvent = "backup.failed"
	NotifyBackupOverdue     NotifyEvent = "backup.overdue"
	NotifyCertificateFailed NotifyEvent = "certificate.failed"
)

// ServiceEvents lists the events that a service file can name.
func ServiceEvents() []NotifyEvent {
	return []NotifyEvent{
		NotifyReleaseCreated,
		NotifyPromotionNeedsApproval, NotifyPromotionWaiting, NotifyPromotionSucceeded, NotifyPromotionFailed, NotifyPromotionStopped,
		NotifyDeploymentStarted, NotifyDeploymentSucceeded, NotifyDeploymentFailed, NotifyDeploymentCanceled,
		NotifyRollbackStarted, NotifyRollbackSucceeded, NotifyHoldStarted, NotifyHoldLifted,
		NotifyServiceDown, NotifyServiceDegraded, NotifyServiceRecovered, NotifyDatabaseDown, NotifyDatabaseRecovered,
		NotifyServiceFailing, NotifyServiceWorking, NotifyDependencyMissing, NotifyDependencyRestored,
		NotifyServiceScaled, NotifyServiceAutoscaled, NotifyServiceRemoved, NotifyServiceRetired, NotifyServiceReinstated,
		NotifyEnvironmentRemoved, NotifyEgressChanged, NotifyHostsChanged, NotifyDatabaseDeployed, NotifyDatabaseRemoved,
		NotifyVolumeReplaced, NotifyVolumeRemoved, NotifyJobStarted, NotifyJobCanceled,
		NotifyJobFailed, NotifyBackupFailed, NotifyBackupOverdue, NotifyCertificateFailed,
	}
}

// EventService is the part of an Event that is about a hosted service.
type EventService struct {
	Name        string `json:"name"`
	Environment string `json:"environment,omitempty"` // empty for a release
	Sandbox     string `json:"sandbox,omitempty"`
	Release     string `json:"release,omitempty"` // such as r12
	Commit      string `json:"commit,omitempty"`
	Promotion   string `json:"promotion,omitempty"` // ID
}

// ServiceNotice is the part of a Notification that is about a hosted service instead of a run.
type ServiceNotice struct {
	Environment, Service string
	// Subject names what the event happened to, such as a job, a volume or a host name.
	Subject string
	// To is a copy, because the deployment that has it can be deleted before the delivery.
	To NotifyTarget
	// Event is the event that is sent, and Cursor is its position in the event stream.
	Event  *Event `json:",omitempty"`
	Cursor string `json:",omitempty"`
}
