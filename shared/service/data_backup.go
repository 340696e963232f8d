package service

import (
	"cmp"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Limits of backups.
const (
	MaxKeptBackups = 200 // scheduled ones of a volume
	// DefaultKeptBackups applies without `keep`, unless the schedule is hourly.
	DefaultKeptBackups = 7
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
	// Continuous takes base backups of PostgreSQL on the schedule, and archives the WAL between them.
	Continuous bool `json:",omitempty"`
	// Off is `backup: none`. The other fields have their defaults, which apply if an older coordinator has this one dropped.
	Off bool `json:",omitempty" level:"10" optional:"true"`
}

// DefaultBackup returns the policy of a volume or database whose file does not have the key `backup`.
func DefaultBackup(name string, database bool) BackupPolicy {
	return BackupPolicy{Name: name, Database: database, Schedule: "daily", Keep: DefaultKeptBackups}
}

// BackupSchedules returns the policies that apply outside a sandbox, ordered by name: one for each volume and
// database, unless it has `backup: none`. The parser cannot add the default, because stored deployments need it too.
func (c *Config) BackupSchedules() []BackupPolicy {
	all := slices.Clone(c.Backups)
	add := func(name string, database bool) {
		if c.Backup(name, database) == nil {
			all = append(all, DefaultBackup(name, database))
		}
	}
	for _, m := range c.Volumes {
		if c.Runs == "" { // the owner of a database has its policy
			add(m.Name, false)
		}
	}
	for _, db := range c.Databases {
		add(db.Name, true)
	}
	slices.SortStableFunc(all, func(a, b BackupPolicy) int { return cmp.Compare(a.Name, b.Name) })
	return slices.DeleteFunc(all, func(p BackupPolicy) bool { return p.Off })
}

// Frequency returns the schedule as the service file states it.
func (p *BackupPolicy) Frequency() string {
	if p.Continuous {
		return "continuous"
	}
	return p.Schedule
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

// Backup returns the policy that the file gives a volume or database, or nil.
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
	// FormatPostgresBase is a tar archive from pg_basebackup, which a WALArchive continues.
	FormatPostgresBase = "postgres-base"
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

// TransferKind names a transfer that is neither a backup nor a restore.
type TransferKind string

// The kinds.
const (
	TransferVerify  TransferKind = "verify"  // a trial restore
	TransferMove    TransferKind = "move"    // a copy of all volumes of a key to another host
	TransferUpgrade TransferKind = "upgrade" // a conversion of PostgreSQL's data for a new image
	// TransferWAL uploads the WAL of a continuous backup. Only a TransferJob has this kind.
	TransferWAL TransferKind = "wal"
)

// Transfer is a backup of a volume, a restore, or what Kind says. Restores, moves and upgrades fill
// new volumes, which take the place of the old ones only after they are complete.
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

	Kind TransferKind `json:",omitempty"`
	// Revision is 1 if the transfer uses the methods of ci.CapDataCare, and 2 with those of ci.CapDataInventory.
	// The restore of such a backup needs them too.
	Revision int    `json:",omitempty"`
	Warning  string `json:",omitempty"`

	// Origin is that of the volume, and Image the digest that served, when the backup was taken.
	Origin string `json:",omitempty"`
	Image  string `json:",omitempty"`
	// Amended says that later entries of a backup's archive replace earlier ones.
	Amended bool `json:",omitempty"`
	// BeforeShrink says that the next backup was much smaller.
	BeforeShrink bool        `json:",omitempty"`
	Trial        *Trial      `json:",omitempty"`
	WAL          *WALArchive `json:",omitempty"`
	// Cataloged is the ID of the wrapping key that opens the backup's record in the bucket.
	Cataloged string `json:",omitempty"`

	// Replay says that a restore applies the backup's WAL, up to At if that is set.
	Replay bool      `json:",omitempty"`
	At     time.Time `json:",omitzero"`
	// Pinned says that a user chose Agent.
	Pinned bool `json:",omitempty"`
	// Last marks the backup that a host takes just before its termination.
	Last bool `json:",omitempty"`

	// Move and Pass describe a move. An upgrade has only Pass.
	Move *Move        `json:",omitempty"`
	Pass TransferPass `json:",omitzero"`

	// History is that of the volume when the backup was taken.
	History *VolumeHistory `json:",omitempty"`
	// Setup is what wrote a backup's data, unless that is plain files. A restore without a Deployment has its backup's.
	Setup *VolumeSetup `json:",omitempty"`

	// Rank replaces StartedAt in the order of a volume's transfers, if an earlier one has a later time.
	Rank time.Time `json:",omitzero"`
}

// Trial is the result of a backup's last trial restore.
type Trial struct {
	At    time.Time
	Error string `json:",omitempty"`
	// PassedAt is the time of the last one that passed. A later failure may have had another cause than the backup.
	PassedAt time.Time `json:",omitzero"`
}

// WALArchive is the WAL that continues a base backup.
type WALArchive struct {
	Timeline    uint32
	SegmentSize uint64
	// The bucket has at least the WAL from Start to End, which restores any time from From to Until.
	Start, End  uint64
	From, Until time.Time
	Stored      int64 `json:",omitempty"`
	// VolumeID is the volume whose WAL is being archived. It is empty once the archive is closed.
	VolumeID string `json:",omitempty"`
	// Error says why the archive does not advance, or why it was closed early.
	Error string `json:",omitempty"`
}

// Move names the source of a move.
type Move struct {
	From     ci.AgentID
	FromName string
	Volumes  []MovedVolume
}

// MovedVolume has the name of a mount, and the IDs of its old and its new volume.
type MovedVolume struct{ Name, From, To string }

// TransferPass is a stage of a move or an upgrade. No instance may use the volumes during the final one.
type TransferPass struct {
	Number int
	Final  bool `json:",omitempty"`
	Since  time.Time
	// Previous is how long the pass before it took.
	Previous time.Duration `json:",omitempty"`
}

// IsBackup reports whether the transfer is a backup.
func (t *Transfer) IsBackup() bool { return t.Source == "" && t.Kind == "" }

// Replaces reports whether the transfer is a restore, a move or an upgrade.
func (t *Transfer) Replaces() bool { return !t.IsBackup() && t.Kind != TransferVerify }

// Verified reports whether the last trial restore of a backup has passed.
func (t *Transfer) Verified() bool { return t.Good() && t.Trial != nil && t.Trial.Error == "" }

// Archiving reports whether the transfer is a base backup whose WAL is still being archived. It accepts nil.
func (t *Transfer) Archiving() bool { return t.Good() && t.WAL != nil && t.WAL.VolumeID != "" }

// RecoveryPoint returns the latest time that a backup is known to restore.
func (t *Transfer) RecoveryPoint() time.Time {
	if t.WAL != nil {
		return t.WAL.Until
	}
	return t.StartedAt
}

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

	// Pass is the pass that the agent may run. Sent is the stored size of all passes of a move up to that one.
	Pass TransferPass `json:",omitzero"`
	Sent int64        `json:",omitempty"`
	// Recorded is the WALArchive.End in the cluster's state. The database may delete the WAL before it.
	Recorded uint64 `json:",omitempty"`
	// Close asks to upload the remaining WAL, and to release it.
	Close bool `json:",omitempty"`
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

	Kind     TransferKind `json:",omitempty"`
	Revision int          `json:",omitempty"`
	// Bytes is the size of the data that is restored.
	Bytes int64 `json:",omitempty"`
	// Backup is the ID of the backup that is taken or continued. Archiving has those whose WAL is still needed.
	Backup    string   `json:",omitempty"`
	Archiving []string `json:",omitempty"`
	// WAL is the archive to continue or to replay. Its Chunks follow the parts of the base backup.
	WAL    *WALArchive `json:",omitempty"`
	Chunks int         `json:",omitempty"`
	At     time.Time   `json:",omitzero"`
	// Previous describes the database that an upgrade reads.
	Previous *Assignment `json:",omitempty"`
	// Last is that of Transfer.
	Last bool `json:",omitempty"`
}

// TransferStatus answers a TransferOrder.
type TransferStatus struct {
	Progress TransferProgress
	// NextPart is the lowest part whose link the agent may still need.
	NextPart int    `json:",omitempty"`
	Done     bool   `json:",omitempty"`
	Error    string `json:",omitempty"`

	Warning string `json:",omitempty"`
	Amended bool   `json:",omitempty"`
	// Interrupted says that the end of the agent's process caused Error.
	Interrupted bool `json:",omitempty"`
	// Passes counts the completed passes.
	Passes int `json:",omitempty"`
	// WAL is the archive as far as the bucket has it.
	WAL *WALArchive `json:",omitempty"`
}
