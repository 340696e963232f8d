package ci

// The events of notifications about a hosted service.
const (
	NotifyDeploymentFailed  NotifyEvent = "deployment.failed"
	NotifyJobFailed         NotifyEvent = "job.failed"
	NotifyBackupFailed      NotifyEvent = "backup.failed"
	NotifyBackupOverdue     NotifyEvent = "backup.overdue"
	NotifyCertificateFailed NotifyEvent = "certificate.failed"
)

// ServiceEvents lists the events that a service file can name.
func ServiceEvents() []NotifyEvent {
	return []NotifyEvent{NotifyDeploymentFailed, NotifyJobFailed, NotifyBackupFailed, NotifyBackupOverdue, NotifyCertificateFailed}
}

// ServiceNotice is the part of a Notification that is about a hosted service instead of a run.
type ServiceNotice struct {
	Environment, Service string
	// Subject names what the event happened to, such as a job, a volume or a host name.
	Subject string
	// To is a copy, because the deployment that has it can be deleted before the delivery.
	To NotifyTarget
}
