package service

import (
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Limits of backups.
const (
	MaxKeptBackups = 200 // scheduled ones of a volume
	// BackupPartSize is the size of each object of a backup but the last.
	BackupPartSize = 8 << 20
)

// BackupPolicy schedules the backups of one volume or database.
type BackupPolicy struct {
	// Name is the name of a volume, or with Database that of a resource.
	Name     string
	Database bool   `json:",omitempty"`
	Schedule string // hourly, daily, weekly or a cron expression
	TZ       string `json:",omitempty"`
	Keep     int
	// Dump writes the backup to standard output, in the running instance. Restore reads it
	// from standard input, in a container with an empty volume. Without them, the files are copied.
	Dump    []string `json:",omitempty"`
	Restore []string `json:",omitempty"`
}

// Cron returns the schedule as a cron expression. H spreads the volumes over the period.
func (p *BackupPolicy) Cron() string {
	switch p.Schedule {
	case "hourly":
		return "H * * * *"
	case "daily":
		return "H H * * *"
	case "weekly":
		return "H H * * H"
	}
	return p.Schedule
}

// Backup returns the policy of a volume or database, or nil.
func (c *Config) Backup(name string, database bool) *BackupPolicy {
	if i := slices.IndexFunc(c.Backups, func(p BackupPolicy) bool { return p.Name == name && p.Database == database }); i >= 0 {
		return &c.Backups[i]
	}
	return nil
}

// The formats of a backup, beside the names of the database types.
const (
	FormatFiles = "files" // a tar archive of the volume
	FormatDump  = "dump"  // the output of BackupPolicy.Dump
)

// BackupMethod says how a volume is read and written.
type BackupMethod struct {
	Format  string
	Dump    []string `json:",omitempty"`
	Restore []string `json:",omitempty"`
	// AppendImageCommand passes the image's entrypoint and command to Restore as arguments.
	AppendImageCommand bool `json:",omitempty"`
}

// VolumeRef names a volume, whether it exists or not.
type VolumeRef struct {
	Key  Key
	Name string
}

// String returns the volume's key, a slash and its name.
func (r VolumeRef) String() string { return r.Key.String() + "/" + r.Name }

// TransferState is the stage of a backup or restore.
type TransferState string

// The states.
const (
	TransferPending   TransferState = "pending" // the agent has not confirmed it yet
	TransferRunning   TransferState = "running"
	TransferSucceeded TransferState = "succeeded"
	TransferFailed    TransferState = "failed"
	// TransferDeleting marks a backup whose objects are being deleted.
	TransferDeleting TransferState = "deleting"
)

// Active reports whether the transfer has yet to end.
func (s TransferState) Active() bool { return s == TransferPending || s == TransferRunning }

// Transfer is a backup of a volume, or a restore. A restore fills a new volume,
// which takes the place of the old one only after it is complete.
type Transfer struct {
	ID     string
	Volume VolumeRef
	Tenant ci.TenantID
	// Source is the ID of the backup that a restore reads. It is empty for a backup.
	Source    string `json:",omitempty"`
	Scheduled bool   `json:",omitempty"`
	Format    string `json:",omitempty"`
	// Deployment gives the image and the commands, and Release is the release of the owner.
	Deployment int    `json:",omitempty"`
	Release    string `json:",omitempty"`
	// Guarded says that a member could not read the data when the backup was taken.
	Guarded bool `json:",omitempty"`
	// Identity is the backup's own age key, sealed for BackupKeyPurpose.
	Identity ci.Sealed `json:",omitzero"`

	// VolumeID is the volume that is read or filled, on Agent.
	VolumeID  string     `json:",omitempty"`
	Agent     ci.AgentID `json:",omitempty"`
	AgentName string     `json:",omitempty"`

	State    TransferState
	Progress TransferProgress `json:",omitzero"`
	Error    string           `json:",omitempty"`
	// Cleaned says that the objects of a failed backup have been deleted.
	Cleaned bool `json:",omitempty"`

	By         ci.Actor
	StartedAt  time.Time
	UpdatedAt  time.Time
	FinishedAt time.Time `json:",omitzero"`
}

// IsBackup reports whether the transfer is a backup rather than a restore.
func (t *Transfer) IsBackup() bool { return t.Source == "" }

// Good reports whether the transfer is a complete backup. It accepts nil.
func (t *Transfer) Good() bool { return t != nil && t.IsBackup() && t.State == TransferSucceeded }

// BackupKeyPurpose is the purpose with which Transfer.Identity is sealed.
func BackupKeyPurpose(id string) string { return "key of backup " + id }

// TransferProgress counts what a transfer has moved.
type TransferProgress struct {
	Bytes  int64 `json:",omitempty"` // of data
	Stored int64 `json:",omitempty"` // after compression and encryption
}

// BackupParts returns the number of objects of a backup with the given stored size.
func BackupParts(stored int64) int { return int((stored + BackupPartSize - 1) / BackupPartSize) }

// TransferOrder starts a transfer on an agent, or asks about it. The leader repeats it until the
// transfer has ended, and an agent abandons a transfer about which it is no longer asked.
type TransferOrder struct {
	ID string
	// Start is set until the agent has confirmed the transfer, so a restarted agent does not begin it again.
	Start  *TransferJob `json:",omitempty"`
	Cancel bool         `json:",omitempty"`
	// Links are the presigned URLs of the parts from FirstPart on. Agents have no other access to backups.
	FirstPart int      `json:",omitempty"`
	Links     []string `json:",omitempty"`
	// Limit is the stored size beyond which a backup would exceed the tenant's quota.
	Limit int64 `json:",omitempty"`
	// Wait is how long the agent may hold its answer.
	Wait time.Duration `json:",omitempty"`
}

// TransferJob is everything that an agent needs for a transfer.
type TransferJob struct {
	// Assignment describes the running instance for a dump, and otherwise a container of the service.
	Assignment  Assignment
	Credentials ci.Credentials
	Volume      VolumeMount
	Method      BackupMethod
	// Recipient encrypts a backup. Identity decrypts the Stored bytes of a restore.
	Recipient string `json:",omitempty"`
	Identity  string `json:",omitempty"`
	Stored    int64  `json:",omitempty"`
}

// TransferStatus answers a TransferOrder.
type TransferStatus struct {
	Progress TransferProgress
	// NextPart is the lowest part whose link the agent may still need.
	NextPart int    `json:",omitempty"`
	Done     bool   `json:",omitempty"`
	Error    string `json:",omitempty"`
}
