package ci

import "time"

// Tenant is the unit of ownership and access control, usually one team's.
type Tenant struct {
	ID        TenantID
	Grants    []string
	MaxQueued int // maximum number of waiting steps; 0 is the cluster's default
	CreatedAt time.Time
	// Restricted withholds GrantHostAccess, which tenants otherwise hold.
	Restricted bool  `json:",omitempty"`
	Quota      Quota `json:",omitzero"`
	// CreatedBy names the user who created the tenant through self-service.
	CreatedBy string `json:",omitempty"`
	// ImageQuota limits the bytes that the tenant keeps in the cluster's registry. Zero is the default.
	ImageQuota int64 `json:",omitempty"`
	// BackupQuota limits the bytes of the tenant's backups in the bucket. Zero is the default.
	BackupQuota int64 `json:",omitempty"`
	// RetainedQuota limits the bytes of the tenant's retained volumes. Zero is the default.
	RetainedQuota int64 `json:",omitempty"`
	// MaxStepTime limits each attempt of the tenant's steps. Zero is unlimited.
	MaxStepTime time.Duration `json:",omitempty"`
}

// DefaultMaxQueued bounds the waiting steps of a tenant without a quota.
const DefaultMaxQueued = 100_000

// Granted reports whether the tenant holds the grant.
func (t *Tenant) Granted(grant string) bool {
	if grant == GrantHostAccess {
		return !t.Restricted
	}
	for _, g := range t.Grants {
		if g == grant {
			return true
		}
	}
	return false
}

// Role says what a principal may do.
type Role string

// The roles, each with all rights of the one before.
const (
	RoleViewer Role = "viewer"
	RoleMember Role = "member"
	RoleAdmin  Role = "admin"
)

// Token is an API token; only its hash is kept.
type Token struct {
	ID        TokenID
	Hash      string // hex sha256 of the secret
	User      string
	Team      string // for display
	Role      Role
	Tenant    TenantID // empty is every tenant
	CreatedBy Actor
	CreatedAt time.Time
	Expires   ClusterTime // when the token expires; 0 is never
	ExpiresAt time.Time   // Expires as wall time, for display
	// Owner names the user who created the token, directly or through other
	// tokens. The token never has more rights than that user.
	Owner string `json:",omitempty"`
}

// Expired reports whether the token has expired at now.
func (t *Token) Expired(now ClusterTime) bool { return t.Expires != 0 && now >= t.Expires }

// ActorKind says what sort of principal acts.
type ActorKind string

// The actor kinds. By default, only changes by a user or a token are audited.
const (
	ActorUser   ActorKind = "user"
	ActorToken  ActorKind = "token"
	ActorAgent  ActorKind = "agent"
	ActorSystem ActorKind = "system"
)

// Actor is the principal that performs an action.
type Actor struct {
	Kind ActorKind
	Name string
}

// System is the actor of the cluster's own decisions.
var System = Actor{Kind: ActorSystem, Name: "slipway"}

// Person reports whether the actor is a user or an API token, whose changes are audited.
func (a Actor) Person() bool { return a.Kind == ActorUser || a.Kind == ActorToken }

// String renders the actor as kind:name.
func (a Actor) String() string { return string(a.Kind) + ":" + a.Name }

// AuditEntry records one action in the audit log.
type AuditEntry struct {
	Index  uint64 // of the log entry
	At     time.Time
	Actor  Actor
	Action string // run.create, step.skip, ...
	Tenant TenantID
	Run    RunID
	Step   string
	SHA    string
	Reason string
	Before string
	After  string

	// Seq, Prev and Hash place the entry in the hash chain. They are empty until the chain starts.
	Seq  uint64 `json:",omitempty"`
	Prev string `json:",omitempty"`
	Hash string `json:",omitempty"`
}
